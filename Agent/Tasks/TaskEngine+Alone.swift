internal import Base
internal import TaskMessages

/// Tasks that an agent has taken, and whose agent has gone.
///
/// An agent has a task from the subscription that brought it; several agents may have got the same one. When all of these
/// subscriptions have ended, or the daemon has, nobody may be working any more: an agent that was killed says nothing, and its
/// next start gets only tasks that were never taken. So such a task fails after `TaskSettings.aloneLife`, unless an agent speaks
/// of it.
extension TaskEngine {
  /// Notes that an agent has spoken of a task. Calls do not tell whose they are: a task that nobody had is that of all agents
  /// that are there.
  func noteHeard(_ record: inout TaskRecord, at now: Now) {
    if record.holders.isEmpty { record.holders = agents }
    record.aloneAt = record.holders.isEmpty ? now.wall : nil
  }

  /// Notes that an agent's subscription has ended.
  mutating func leaveAlone(_ subscription: UInt64, at now: Now) {
    for id in records.values.filter({ $0.holders.contains(subscription) }).map(\.id) {
      records[id]?.holders.remove(subscription)
      if records[id]?.holders.isEmpty == true { records[id]?.aloneAt = now.wall }
    }
  }

  /// Fails the tasks that have been alone for too long. Those that wait for an agent, or for their sender's answer, have times of
  /// their own, and one whose artifact is under way is spoken of.
  mutating func endAlone(at now: Now, into effects: inout TaskEffects) {
    let alone = records.values.filter { record in
      guard let since = record.aloneAt, record.isOurs, !record.isEnded, record.place == 0,
        record.task.status != .inputRequired
      else { return false }
      return since + settings.aloneLife < now.wall
        && !sendings.values.contains { $0.taskID == record.id }
    }
    for id in alone.map(\.id).sorted() {
      giveUp(id, "the agent that took the task has gone", at: now, into: &effects)
    }
  }

  /// Fails a task that nobody will end, at both sides.
  mutating func giveUp(
    _ taskID: String, _ reason: String, at now: Now, into effects: inout TaskEffects
  ) {
    guard var record = records[taskID] else { return }
    let note = TaskEngine.note(reason)
    if record.role == .received { tell(&record, .failed, note, at: now, into: &effects) }
    apply(&record, .failed, note, at: now, into: &effects)
    records[taskID] = record
  }
}
