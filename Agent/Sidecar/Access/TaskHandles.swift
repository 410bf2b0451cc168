internal import Base
internal import Digest

/// The task ids that a caller of the MCP port sees: the id and a MAC over it and the caller's name. Only the caller that sent a
/// task can read it, also after a restart, and nothing is stored. An anonymous caller acts for the agent and sees plain ids.
struct TaskHandles: Sendable {
  private let key: [UInt8]
  private let caller: Caller

  /// `key`: a secret that is the same after a restart.
  init(key: [UInt8], caller: Caller) {
    self.key = key
    self.caller = caller
  }

  func handle(of taskID: String) -> String {
    if caller == .anonymous { return taskID }
    // A name has no space, so the text is unambiguous.
    let mac = hmacSHA256(key: key, Array("\(caller.name) \(taskID)".utf8))
    return "\(taskID).\(Text.hex(mac.prefix(12)))"
  }

  /// Returns nil for a handle that was not given to this caller.
  func taskID(of handle: String) -> String? {
    if caller == .anonymous { return handle }
    guard let dot = handle.lastIndex(of: ".") else { return nil }
    let taskID = String(handle[..<dot])
    return constantTimeEqual(Array(self.handle(of: taskID).utf8), Array(handle.utf8)) ? taskID : nil
  }
}
