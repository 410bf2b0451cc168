internal import Base
internal import Loop
internal import TaskMessages
internal import Tasks

/// Follows the programs that use this daemon, each by its gRPC connection: tells the task engine which of them take tasks, and
/// `NodeCalls` whose card to show. Lives on the loop.
final class AgentPrograms: @unchecked Sendable {
  private struct Subscriber {
    var connection: Connection
    /// The subscription has ended, and the program keeps its tasks until then: its handlers may still run. Monotonic.
    var drainsUntil: Instant?
  }

  private let tasks: TaskHost
  private var loop: EventLoop { tasks.loop }
  private var presence: AgentPresence<Int>
  /// The open connections of programs, by their numbers in `presence`.
  private var connections: [Int: Connection] = [:]
  private var lastNumber = 0
  private var subscribers: [TaskSubscription: Subscriber] = [:]
  private var timer = TimerID.none
  private var isClosed = false
  /// The card to show has changed, or whether its program is present.
  var onCard: ((AnycastAgentCard, _ isPresent: Bool) -> Void)?
  /// The card to persist has changed.
  var onServedCard: ((AnycastAgentCard) -> Void)?

  /// `servedCard`: as last persisted.
  init(_ tasks: TaskHost, servedCard: AnycastAgentCard?) {
    self.tasks = tasks
    presence = AgentPresence(servedCard: servedCard)
  }

  func receiveCard(_ card: AnycastAgentCard, on connection: Connection) {
    let program = number(of: connection)
    change { $0.setCard(card, by: program, at: $1) }
    updateSkills(of: program)
  }

  func receiveSubscribed(_ subscription: TaskSubscription, on connection: Connection) {
    let program = number(of: connection)
    subscribers[subscription] = Subscriber(connection: connection)
    change { $0.subscribe(program, at: $1) }
    updateSkills(of: program)
  }

  func receiveEnded(_ subscription: TaskSubscription) {
    // Calls that the daemon ends say nothing about their programs.
    guard !isClosed, let connection = subscribers[subscription]?.connection else { return }
    subscribers[subscription]?.drainsUntil = loop.now.monotonic + .seconds(Limits.taskDrainSeconds)
    _ = tasks.run { engine, now, effects in engine.retire(subscription, at: now, into: &effects) }
    if let program = connections.first(where: { $0.value === connection })?.key {
      change { $0.unsubscribe(program, at: $1) }
    }
    look(after: .milliseconds(0))
  }

  /// Takes the tasks from programs that have stopped serving, so that their senders hear of it before the daemon exits.
  func close() {
    isClosed = true
    loop.cancel(timer)
    release { _, _ in true }
  }

  private func number(of connection: Connection) -> Int {
    if let known = connections.first(where: { $0.value === connection }) { return known.key }
    lastNumber += 1
    connections[lastNumber] = connection
    look(after: .milliseconds(0))
    return lastNumber
  }

  private func updateSkills(of program: Int) {
    let skills = presence.skills(of: program)
    for (subscription, subscriber) in subscribers
    where subscriber.connection === connections[program] {
      _ = tasks.run { engine, now, effects in
        engine.setSkills(skills, of: subscription, at: now, into: &effects)
      }
    }
  }

  private func change(_ body: (inout AgentPresence<Int>, Instant) -> Void) {
    let before = presence
    body(&presence, loop.now.monotonic)
    if let card = presence.card, card != before.card || presence.isPresent != before.isPresent {
      onCard?(card, presence.isPresent)
    }
    if let card = presence.servedCard, card != before.servedCard { onServedCard?(card) }
  }

  /// Polls, because a connection without a call has no handler that could hear of its end.
  private func look(after pause: Interval) {
    if isClosed { return }
    loop.cancel(timer)
    timer = loop.schedule(after: pause) { [self] in
      let gone = connections.filter { !$0.value.isOpen }.keys
      for program in gone { connections[program] = nil }
      change { presence, now in
        for program in gone { presence.disconnect(program, at: now) }
        presence.choose(at: now)
      }
      release { connection, end in !connection.isOpen || end <= loop.now.monotonic }
      if !presence.isEmpty || !subscribers.isEmpty { look(after: .seconds(1)) }
    }
  }

  private func release(where isOver: (Connection, Instant) -> Bool) {
    for (subscription, subscriber) in subscribers {
      guard let end = subscriber.drainsUntil, isOver(subscriber.connection, end) else { continue }
      subscribers[subscription] = nil
      tasks.leave(subscription)
    }
  }
}
