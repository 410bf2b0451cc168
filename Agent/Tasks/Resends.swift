internal import Base
internal import Codec
internal import Digest
internal import P2P
internal import TaskMessages

/// Recent calls to SendTask. The SDK repeats a call whose answer was lost without an id, so the call is known by its
/// content. Only a call whose answer is known to be lost is matched, so the same request sent twice on purpose makes two
/// tasks.
struct Resends: Sendable {
  struct Call: Sendable {
    var taskID: String
    fileprivate var fingerprint: [UInt8]
    /// Digest of `TaskRequest.place`; nil: lost with a restart of the daemon, so that any place counts as the same.
    fileprivate var place: [UInt8]?
    /// Monotonic.
    fileprivate var at: Instant

    init(_ record: TaskRecord, place: String?, at: Instant) {
      taskID = record.id
      self.place = place.map { sha256(Array($0.utf8)) }
      self.at = at
      // The repetition of a call by skill may choose another worker.
      let target = record.attempt == 0 ? record.peer?.bytes : nil
      let parts = [
        target ?? [record.role.rawValue], Array(record.task.targetSkillID.utf8),
        Array(record.task.contextID.utf8),
      ]
      let message = record.task.messages.first ?? AnycastMessage()
      fingerprint = sha256(
        parts.flatMap { bigEndianBytes(UInt32($0.count)) + $0 } + message.encoded())
    }
  }

  /// The oldest first; at most `Limits.taskResends` each.
  private var recent = Fifo<Call>()
  private var lost: [Call] = []

  mutating func append(_ call: Call, isLost: Bool = false) {
    recent.append(call)
    if recent.count > Limits.taskResends { recent.pop() }
    if isLost { appendLost(call) }
  }

  /// Notes that the agent may not have heard the answer, and ask again.
  mutating func markLost(_ taskID: String) {
    guard let call = recent.last(where: { $0.taskID == taskID }),
      !lost.contains(where: { $0.taskID == taskID })
    else { return }
    appendLost(call)
  }

  private mutating func appendLost(_ call: Call) {
    lost.append(call)
    if lost.count > Limits.taskResends { lost.removeFirst() }
  }

  /// Returns the task of a lost answer to the same call, once.
  mutating func takeLost(like call: Call) -> String? {
    lost.removeAll { $0.at + .seconds(Limits.taskResendSeconds) < call.at }
    let index = lost.firstIndex {
      $0.fingerprint == call.fingerprint && ($0.place == nil || $0.place == call.place)
    }
    return index.map { lost.remove(at: $0).taskID }
  }
}
