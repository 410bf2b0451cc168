public import Base
public import TaskMessages

/// What a subscriber gets next.
public enum TaskNews: Equatable, Sendable {
  /// A task for the agent. Its sender's card is the host's to add.
  case task(AnycastTask)
  case update(AnycastSubscribeTaskUpdatesResponse)
  case stream(AnycastSubscribeTaskStreamResponse)
  /// Nothing will follow; the subscription is over.
  case end
}

/// What a subscription is about, and how far it has been read.
enum Subscription: Sendable {
  /// The tasks that are assigned to an agent.
  case assigned
  /// The whole inbox. `place`: of the last task it got.
  case inbox(place: UInt64)
  /// `next`: number of the next change; nil: the task as it stands.
  case updates(taskID: String, next: Int?)
  case stream(taskID: String, next: Int)
}

/// The agent's subscriptions. The engine names one in `TaskEffects.wakes` when there is news, and the host reads it with `next`
/// as fast as the agent takes it: what is not read waits here.
extension TaskEngine {
  /// Tasks for the agent: those that wait, then new ones. Each goes to one agent, and stays in the inbox until a status is
  /// reported. `isAgent`: false for a part of the daemon, which reads the whole inbox and never has a task.
  public mutating func subscribeToIncoming(
    isAgent: Bool = true
  ) throws(TaskFault) -> TaskSubscription {
    let made = try subscribe(isAgent ? .assigned : .inbox(place: 0))
    if isAgent {
      agents.add(made.number)
      hasNewAgent = true
    } else {
      tools.insert(made.number)
    }
    return made
  }

  /// Changes of a task: first the task as it stands, last the one with which it ends.
  public mutating func subscribeToUpdates(
    of taskID: String
  ) throws(TaskFault) -> TaskSubscription {
    guard records[taskID] != nil else { throw .unknown(taskID) }
    let made = try subscribe(.updates(taskID: taskID, next: nil))
    records[taskID]?.updates.watchers.append(made.number)
    return made
  }

  /// Artifacts that are streamed for a task, from the oldest piece that is kept.
  public mutating func subscribeToStream(of taskID: String) throws(TaskFault) -> TaskSubscription {
    guard let record = records[taskID] else { throw .unknown(taskID) }
    let made = try subscribe(.stream(taskID: taskID, next: record.stream.first))
    records[taskID]?.stream.watchers.append(made.number)
    return made
  }

  private mutating func subscribe(
    _ subscription: Subscription
  ) throws(TaskFault) -> TaskSubscription {
    guard subscriptions.count < Limits.taskSubscriptions else {
      throw TaskFault(.resourceExhausted, "there are \(subscriptions.count) subscriptions")
    }
    let number = makeNumber()
    subscriptions[number] = subscription
    return TaskSubscription(number: number)
  }

  /// The agent has ended a subscription, or its connection has.
  public mutating func unsubscribe(
    _ subscription: TaskSubscription, at now: Now, into effects: inout TaskEffects
  ) {
    switch subscriptions.removeValue(forKey: subscription.number) {
    case .updates(let taskID, _)?:
      records[taskID]?.updates.watchers.removeAll { $0 == subscription.number }
      trimUpdates(of: taskID)
    case .stream(let taskID, _)?:
      records[taskID]?.stream.watchers.removeAll { $0 == subscription.number }
      trimStream(of: taskID, at: now, into: &effects)
    case .assigned?: removeAgent(subscription.number, at: now, into: &effects)
    case .inbox?: tools.remove(subscription.number)
    case nil: break
    }
  }

  /// The next piece of news; nil: there is none yet.
  public mutating func next(
    for subscription: TaskSubscription, at now: Now, into effects: inout TaskEffects
  ) -> TaskNews? {
    guard let state = subscriptions[subscription.number] else { return .end }
    switch state {
    case .assigned:
      return nextTask(for: subscription.number, at: now, into: &effects).map {
        .task(TaskEngine.fit($0.task, into: Limits.taskContentBytes))
      }
    case .inbox(let place):
      let at = firstInbox(from: place + 1)
      guard at < inbox.count, inbox[at].place <= persistedPlace,
        let record = records[inbox[at].taskID]
      else { return nil }
      subscriptions[subscription.number] = .inbox(place: inbox[at].place)
      return .task(TaskEngine.fit(record.task, into: Limits.taskContentBytes))
    case .updates(let taskID, let next):
      let news = nextUpdate(of: taskID, next, subscription.number)
      if news == .end { unsubscribe(subscription, at: now, into: &effects) }
      return news
    case .stream(let taskID, let next):
      guard let record = records[taskID] else { return .end }
      if let event = record.stream[next] {
        subscriptions[subscription.number] = .stream(taskID: taskID, next: next + 1)
        trimStream(of: taskID, at: now, into: &effects)
        return .stream(event)
      }
      guard record.isEnded, !record.stream.isOpen else { return nil }
      unsubscribe(subscription, at: now, into: &effects)
      return .end
    }
  }

  private mutating func nextUpdate(
    of taskID: String, _ next: Int?, _ number: UInt64
  ) -> TaskNews? {
    guard let record = records[taskID] else { return .end }
    let end = record.updates.end
    if let next {
      if next == end { return record.isEnded ? .end : nil }
      if let change = record.updates[next] {
        subscriptions[number] = .updates(taskID: taskID, next: next + 1)
        trimUpdates(of: taskID)
        return .update(change)
      }
    }
    subscriptions[number] = .updates(taskID: taskID, next: end)
    trimUpdates(of: taskID)
    return .update(
      AnycastSubscribeTaskUpdatesResponse(
        taskID: taskID, status: record.task.status, message: record.note,
        artifacts: record.task.artifacts))
  }

  /// Forgets changes that all subscribers have read.
  private mutating func trimUpdates(of taskID: String) {
    guard let record = records[taskID] else { return }
    let next = record.updates.watchers.compactMap { number -> Int? in
      if case .updates(_, let next)? = subscriptions[number] { next } else { nil }
    }
    records[taskID]?.updates.forget(before: next.min() ?? record.updates.end)
  }
}
