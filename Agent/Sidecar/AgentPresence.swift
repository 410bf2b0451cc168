internal import Base
internal import TaskMessages

/// The programs that use this daemon, and whose card it shows. A value: `AgentPrograms` is its host.
///
/// A program is present from its card or subscription until `Limits.taskWithdrawSeconds` after it has stopped serving or
/// disconnected. The card is that of a present program: one with skills, else one that serves, the latest among equals.
///
/// The skills of a program that has exited leave the registries and the hash table. The card keeps them and names them in
/// `unserved_skills`, so that peers leave them out of searches. The last card is stored, because the SDK subscribes again
/// after a restart of the daemon, and sends no card.
struct AgentPresence<Program: Hashable> {
  private struct Entry {
    var card: AnycastAgentCard?
    /// The program has set the card itself. Otherwise it has subscribed without one, as the SDK does after a restart of the
    /// daemon.
    var isOwn = false
    var order = 0
    var subscriptions = 0
    var isConnected = true
    /// When it stops being present. Monotonic.
    var leavesAt = Instant.distantFuture

    var rank: (Int, Int, Int) {
      (card?.skills.isEmpty == false ? 1 : 0, min(subscriptions, 1), order)
    }
  }

  private var entries: [Program: Entry] = [:]
  private var lastOrder = 0
  /// The card to show. It stays when no program is present.
  private(set) var card: AnycastAgentCard?
  /// The program of `card` is present.
  private(set) var isPresent = false
  /// The card of the program that served last, also before the daemon's start.
  private(set) var servedCard: AnycastAgentCard?

  init(servedCard: AnycastAgentCard?) { self.servedCard = servedCard }

  var isEmpty: Bool { entries.isEmpty }

  /// The skills that a program has named itself; empty: it takes any task.
  func skills(of program: Program) -> Set<String> {
    guard let entry = entries[program], entry.isOwn else { return [] }
    return Set(entry.card?.skills.map(\.id) ?? [])
  }

  mutating func setCard(_ given: AnycastAgentCard, by program: Program, at now: Instant) {
    var entry = entries[program] ?? Entry()
    // An asker in the process of the agent that serves shares its connection.
    if given.skills.isEmpty, entry.card != nil, entry.subscriptions > 0 { return }
    lastOrder += 1
    entry.card = given
    entry.isOwn = true
    entry.order = lastOrder
    entry.leavesAt = .distantFuture
    entries[program] = entry
    for (other, found) in entries where found.card == nil && !given.skills.isEmpty {
      entries[other]?.card = given
    }
    choose(at: now)
  }

  mutating func subscribe(_ program: Program, at now: Instant) {
    var entry = entries[program] ?? Entry()
    entry.subscriptions += 1
    entry.leavesAt = .distantFuture
    entry.card = entry.card ?? (card?.skills.isEmpty == false ? card : servedCard ?? card)
    entries[program] = entry
    choose(at: now)
  }

  mutating func unsubscribe(_ program: Program, at now: Instant) {
    entries[program]?.subscriptions -= 1
    if entries[program]?.subscriptions == 0 { leave(program, at: now) }
  }

  mutating func disconnect(_ program: Program, at now: Instant) {
    entries[program]?.isConnected = false
    leave(program, at: now)
  }

  private mutating func leave(_ program: Program, at now: Instant) {
    guard let entry = entries[program] else { return }
    entries[program]?.leavesAt = min(entry.leavesAt, now + .seconds(Limits.taskWithdrawSeconds))
  }

  /// Chooses the card anew; to be called about once a second while there are programs.
  mutating func choose(at now: Instant) {
    entries = entries.filter { $0.value.isConnected || $0.value.leavesAt > now }
    let best = entries.values.filter { $0.card != nil && $0.leavesAt > now }
      .max { $0.rank < $1.rank }
    isPresent = best != nil
    guard let best else { return }
    card = best.card
    if best.subscriptions > 0 { servedCard = best.card }
  }
}
