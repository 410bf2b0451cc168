import Base

/// The turn of a tenant, of a caller within its tenant, or of a caller's user. It exists while calls wait under it, or it was
/// served last.
final class Turn {
  struct Name: Hashable {
    var tenant = ""
    var agent = AgentName("")
    /// Tells the callers with one name apart. In a user's turn: the user.
    var share: UInt64 = 0
  }

  let name: Name
  /// The virtual time at which it last got a slot. The earliest one is next.
  var servedAt: Instant
  var calls = 0
  private var members: [Name: Turn] = [:]
  /// It stays a member without calls, so that it does not come back as a newcomer.
  private var lastServed: Turn?

  init(_ name: Name = Name(), servedAt: Instant = .zero) {
    self.name = name
    self.servedAt = servedAt
  }

  /// Counts one more call of a member. A new member goes just ahead of the one that was served last: it waits one round at most,
  /// and no stream of new members can starve an old one.
  func join(_ name: Name) -> Turn {
    if let lastServed, lastServed.name == name {
      lastServed.calls += 1
      return lastServed
    }
    let member = members[name] ?? Turn(name, servedAt: servedAt + Interval(nanoseconds: -1))
    if member.calls == 0 { members[name] = member }
    member.calls += 1
    return member
  }

  func leave(_ member: Turn) {
    invariant(member.calls > 0, "a turn loses more calls than it has")
    member.calls -= 1
    if member.calls == 0, member !== lastServed { members[member.name] = nil }
  }

  /// Sends a member to the end of the round.
  func serve(_ member: Turn) {
    member.servedAt = servedAt
    if let before = exchange(&lastServed, with: member), before.calls == 0 {
      members[before.name] = nil
    }
  }
}

/// A waiting call's turns in one round of tenants.
struct Seat {
  let round: Turn
  let tenant: Turn
  let caller: Turn
  let user: Turn

  init(of name: Turn.Name, user: UInt64, in round: Turn) {
    self.round = round
    round.calls += 1
    tenant = round.join(Turn.Name(tenant: accountName(of: name.tenant)))
    caller = tenant.join(name)
    self.user = caller.join(Turn.Name(share: user))
  }

  func leave() {
    caller.leave(user)
    tenant.leave(caller)
    round.leave(tenant)
    round.calls -= 1
  }

  /// Sends the tenant, the caller and the user to the end of their rounds.
  func endTurn() {
    // The gap leaves a place for newcomers.
    round.servedAt.nanoseconds += 2
    round.serve(tenant)
    tenant.serve(caller)
    caller.serve(user)
  }
}

/// One value for each turn, in the order of the turns. A turn may move on at any time; `first` sorts it in again.
final class TurnOrder<Value: AnyObject> {
  private var values: [ObjectIdentifier: Value] = [:]
  private var order = DueHeap<(turn: Turn, value: Value)>()

  func value(of turn: Turn, orMake make: () -> Value) -> Value {
    if let known = values[ObjectIdentifier(turn)] { return known }
    let value = make()
    values[ObjectIdentifier(turn)] = value
    order.set(turn.servedAt, (turn, value))
    return value
  }

  var isEmpty: Bool { values.isEmpty }

  /// The first thing that `find` finds in the values of the turns that are not `skipped`. A value in which it finds nothing
  /// is dropped, unless it `stays`.
  func first<Found>(
    skipping skipped: Set<Turn.Name>, stays: (Value) -> Bool = { _ in false },
    _ find: (Value) -> Found?
  ) -> Found? {
    var passed: [(turn: Turn, value: Value)] = []
    defer { for entry in passed { order.set(entry.turn.servedAt, entry) } }
    while let (turn, value) = order.first {
      let isSorted = order.next == turn.servedAt
      let isSkipped: Bool = !skipped.isEmpty && skipped.contains(turn.name)
      if isSorted, !isSkipped, let found = find(value) { return found }
      _ = order.take(.distantFuture)
      if !isSorted {
        order.set(turn.servedAt, (turn, value))
      } else if isSkipped || stays(value) {
        passed.append((turn, value))
      } else {
        values[ObjectIdentifier(turn)] = nil
      }
    }
    return nil
  }
}
