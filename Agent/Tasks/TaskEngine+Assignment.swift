public import Base
internal import TaskMessages

/// Which agent has a task.
///
/// A task in the inbox is assigned to one agent. When that agent exits before its first report, the task is assigned again. After
/// a report it is not: it fails after `TaskSettings.aloneLife`, unless an agent reports on it again.
extension TaskEngine {
  /// Sets the skills that the card of a subscription's program names.
  public mutating func setSkills(
    _ skills: Set<String>, of subscription: TaskSubscription, at now: Now,
    into effects: inout TaskEffects
  ) {
    agents.setSkills(skills, of: subscription.number)
    assignWaiting(at: now, into: &effects)
  }

  /// Sets the skills whose tasks a part of the daemon does. No agent gets those.
  public mutating func setToolSkills(
    _ skills: Set<String>, at now: Now, into effects: inout TaskEffects
  ) {
    if skills == toolSkills { return }
    toolSkills = skills
    assignWaiting(at: now, into: &effects)
  }

  /// Assigns no more tasks to an agent. It keeps those that it has read until `unsubscribe`.
  public mutating func retire(
    _ subscription: TaskSubscription, at now: Now, into effects: inout TaskEffects
  ) {
    for (place, id) in agents.retire(subscription.number) {
      guard var record = records[id], record.place == place else { continue }
      assign(&record, at: now, into: &effects)
      records[id] = record
    }
  }

  /// Takes all tasks from an agent that has exited.
  mutating func removeAgent(_ number: UInt64, at now: Now, into effects: inout TaskEffects) {
    let held = agents.remove(number).compactMap { records[$0] }
    for var record in held.sorted(by: { ($0.place, $0.id) < ($1.place, $1.id) }) {
      record.holders.remove(number)
      if record.holders.isEmpty { record.aloneAt = now.wall }
      if record.place > 0 { assign(&record, at: now, into: &effects) }
      records[record.id] = record
    }
  }

  /// Gives a task of the inbox to an agent, if there is one for it. The caller stores the record.
  mutating func assign(
    _ record: inout TaskRecord, announces: Bool = true, at now: Now,
    into effects: inout TaskEffects
  ) {
    invariant(record.place > 0, "task \(record.id) is not in the inbox")
    let isTool = toolSkills.contains(record.task.targetSkillID)
    if !isTool, let agent = agents.choose(for: record) {
      agents.assign(&record, to: agent)
      record.aloneAt = nil
      record.heardAt = now.wall
      effects.wakes.append(TaskSubscription(number: agent))
      announce(isUnassigned: false, &record, at: now, into: &effects)
    } else {
      agents.setHolders([], of: &record)
      if isTool || announces { announce(isUnassigned: !isTool, &record, at: now, into: &effects) }
    }
  }

  /// Assigns the tasks of the inbox that no agent has.
  mutating func assignWaiting(at now: Now, into effects: inout TaskEffects) {
    hasNewAgent = false
    for (_, id) in inbox {
      guard var record = records[id], record.holders.isEmpty else { continue }
      // A program that has outlived the daemon may still work on the task.
      assign(&record, announces: resubscribeBy == nil, at: now, into: &effects)
      records[id] = record
    }
  }

  /// The next task that is assigned to an agent.
  mutating func nextTask(
    for agent: UInt64, at now: Now, into effects: inout TaskEffects
  ) -> TaskRecord? {
    if hasNewAgent { assignWaiting(at: now, into: &effects) }
    while let (place, id) = agents.next(for: agent, upTo: persistedPlace) {
      if let record = records[id], record.place == place { return record }
    }
    return nil
  }

  /// Notes that an agent has reported on a task. Calls do not tell whose they are: a task that nobody had is that of all agents.
  mutating func noteHeard(_ record: inout TaskRecord, at now: Now) {
    guard record.isOurs, !record.isEnded else { return }
    if record.holders.isEmpty { agents.setHolders(agents.all, of: &record) }
    record.aloneAt = record.holders.isEmpty ? now.wall : nil
    record.heardAt = now.wall
    open.update(record)
  }
}
