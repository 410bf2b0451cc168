internal import AdminMessages
internal import Base
internal import Loop
internal import Report

/// The watch follows a managed cluster's roster for a command, and prints each new state once.
struct RosterWatch {
  private let call: Call
  private let deadline: Instant
  private var said: String = ""
  var roster: AdminKeyRoster

  /// The watch lasts as long as `--wait` says, or `usual`.
  init(_ call: Call, usual: Interval) throws(Fault) {
    self.call = call
    deadline = Timestamp.monotonic() + (try call.interval("--wait") ?? usual)
    roster = try Self.read(call)
  }

  func names(where test: (AdminRosterKey) -> Bool) -> [String] {
    roster.keys.filter(test).map(\.name)
  }

  /// Pauses and reads the roster again. Returns false when the time is over.
  mutating func wait(_ state: String) throws(Fault) -> Bool {
    if state != said, ![.json, .jsonl].contains(call.renderer.form) { call.renderer.note(state) }
    said = state
    if Timestamp.monotonic() >= deadline { return false }
    _ = Handoff<Bool>().take(timeout: .milliseconds(500))
    do throws(Fault) {
      roster = try Self.read(call)
    } catch {
      // The asked node may be restarting.
      guard ExitCode(error.code) == .unreachable else { throw error }
      call.close()
    }
    return true
  }

  static func read(_ call: Call) throws(Fault) -> AdminKeyRoster {
    try call.link().call(
      AdminService.getKeyRoster, AdminGetKeyRosterRequest(), timeout: try call.timeout())
  }
}
