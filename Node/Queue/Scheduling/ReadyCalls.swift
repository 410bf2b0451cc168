import Base
import ChannelMessages

/// The calls that the same workers can take. If the first call of a track finds no worker, none of its calls would.
struct Track: Hashable, Comparable {
  enum Kind: Hashable, Comparable {
    case plain
    /// The call has lost a worker. It accepts one such call for every `slotsEach` slots of a worker, itself included.
    case suspect(slotsEach: Int)
    /// The call has lost a worker, and accepts no other such call, not even one in a control slot.
    case soleSuspect
  }

  enum Slot: Hashable, Comparable {
    case control
    /// The calls ask for control slots, and their workers have none so far. They are ordinary calls in every other respect.
    case fallback
    case ordinary
  }

  /// The only worker that may take the calls; 0: any.
  var worker: UInt64
  var kind: Kind = .plain
  /// A handler of this queue holds a slot while it waits for the call.
  var isNested: Bool
  /// The cohorts whose terms exclude the calls, in order. A cohort that has come since may exclude some of them too.
  var barred: [Int] = []
  var refusedBy: [UInt64] = []
  /// The calls are unlikely to finish. They run only if no other call can, and the one with the most time left goes first.
  var isLate = false
  /// The calls have named `worker` by its address, and not by an affinity key.
  var isAddressed: Bool = false
  var slot: Slot = .ordinary

  /// The rare fields are left out, as tracks are hashed several times for each call.
  func hash(into hasher: inout Hasher) { hasher.combine(worker) }

  static func < (a: Track, b: Track) -> Bool {
    if a.isNested != b.isNested { return a.isNested }
    if (a.kind, a.worker) != (b.kind, b.worker) { return (a.kind, a.worker) < (b.kind, b.worker) }
    if a.slot != b.slot { return a.slot < b.slot }
    if a.isAddressed != b.isAddressed { return b.isAddressed }
    if a.isLate != b.isLate { return b.isLate }
    if a.barred != b.barred { return a.barred.lexicographicallyPrecedes(b.barred) }
    return a.refusedBy.lexicographicallyPrecedes(b.refusedBy)
  }
}

/// The calls that may run, in fair order: tenants in turn, a tenant's callers in turn, a caller's users in turn, and a user's
/// calls by age.
///
/// One round decides between the tracks, so a caller gains nothing by using several. The tracks of one worker are ordered by a
/// round of their own, so that a caller's turns at other workers cannot starve its calls there. Operations
/// take logarithmic time, amortised.
struct ReadyCalls {
  final class Ticket {
    /// Tells the call's entries from those that its earlier tickets have left behind.
    fileprivate let number: Int
    fileprivate let seat: Seat
    fileprivate let seatAtWorker: Seat?
    fileprivate let since: Instant
    /// Orders the calls of one caller in the track.
    fileprivate let order: Instant
    let track: Track

    fileprivate init(
      number: Int, seat: Seat, seatAtWorker: Seat?, since: Instant, order: Instant, track: Track
    ) {
      self.number = number
      self.seat = seat
      self.seatAtWorker = seatAtWorker
      self.since = since
      self.order = order
      self.track = track
    }

    var tenantTurn: Turn.Name { seat.tenant.name }
    var callerTurn: Turn.Name { seat.caller.name }

    /// Orders the first calls of different tracks.
    func isBefore(_ other: Ticket) -> Bool {
      if track.slot == .control || other.track.slot == .control {
        return (track.slot, order, number) < (other.track.slot, other.order, other.number)
      }
      return track.isLate == other.track.isLate ? rank < other.rank : other.track.isLate
    }

    private var rank:
      (tenant: Instant, kind: Int, caller: Instant, user: Instant, order: Instant, number: Int)
    {
      let goesFirst: Bool = track.isNested && track.kind == .plain
      return (
        seat.tenant.servedAt, goesFirst ? 0 : 1, seat.caller.servedAt, seat.user.servedAt, order,
        number
      )
    }
  }

  /// Calls in the order of a time. A call that leaves keeps its entry until that entry is the first.
  private final class Line {
    private var heap = DueHeap<(call: Call, ticket: Int)>()

    func add(_ call: Call, _ ticket: Ticket, by time: Instant) {
      heap.set(time, (call, ticket.number))
    }
    func removeFirst() { _ = heap.take(.distantFuture) }

    func first(entries: inout Int) -> Call? {
      while let (call, ticket) = heap.first {
        if call.ticket?.number == ticket { return call }
        removeFirst()
        entries -= 1
      }
      return nil
    }
  }

  private let round = Turn()
  /// By worker. Each has waiting calls.
  private var roundsAtWorkers: [UInt64: Turn] = [:]
  /// Each track of control calls has its own round, so that they cost their caller no other turn. Each round has waiting calls.
  private var controlRounds: [Track: Turn] = [:]
  private var byTrack: [Track: TurnOrder<TurnOrder<TurnOrder<Line>>>] = [:]
  private var all = Line()
  /// Entries in all lines: two for each call, and those left behind.
  private var entries = 0
  private var lastTicket = 0
  private(set) var count = 0
  private(set) var callerCount = 0
  /// The number of calls that ask for a control slot.
  private(set) var controlCount: Int = 0

  var tracks: [Track] { byTrack.keys.sorted() }

  mutating func oldest() -> Call? { all.first(entries: &entries) }

  /// `skipped`: tenants and callers that keep their turns.
  mutating func first(in track: Track, skipping skipped: Set<Turn.Name> = []) -> Call? {
    guard let tenants = byTrack[track] else { return nil }
    let call = tenants.first(skipping: skipped, stays: { !$0.isEmpty }) { callers in
      callers.first(skipping: skipped) { users in
        users.first(skipping: []) { $0.first(entries: &entries) }
      }
    }
    if tenants.isEmpty { byTrack[track] = nil }
    return call
  }

  /// Adds a call, or moves it to another track.
  mutating func set(
    _ call: Call, of name: Turn.Name, user: UInt64 = 0, in track: Track, at now: Now
  ) {
    if call.ticket?.track == track { return }
    let isControl: Bool = track.slot == .control
    let seat = Seat(of: name, user: user, in: isControl ? controlRounds[track] ?? Turn() : round)
    if isControl { controlRounds[track] = seat.round }
    if track.slot != .ordinary { controlCount += 1 }
    if seat.caller.calls == 1 { callerCount += 1 }
    var seatAtWorker: Seat?
    if track.worker != 0, !isControl {
      seatAtWorker = Seat(of: name, user: user, in: roundsAtWorkers[track.worker] ?? Turn())
      roundsAtWorkers[track.worker] = seatAtWorker?.round
    }
    remove(call)
    count += 1
    lastTicket += 1
    let since = Instant(nanoseconds: call.arrival)
    let order =
      track.isLate
      ? Instant(nanoseconds: -call.instant(call.row.untilUnixMs, now).nanoseconds) : since
    call.ticket = Ticket(
      number: lastTicket, seat: seat, seatAtWorker: seatAtWorker, since: since, order: order,
      track: track)
    enter(call)
  }

  mutating func remove(_ call: Call) {
    guard let ticket = call.ticket.take() else { return }
    ticket.seat.leave()
    ticket.seatAtWorker?.leave()
    if ticket.seatAtWorker?.round.calls == 0 { roundsAtWorkers[ticket.track.worker] = nil }
    if ticket.track.slot != .ordinary { controlCount -= 1 }
    if ticket.track.slot == .control, ticket.seat.round.calls == 0 {
      controlRounds[ticket.track] = nil
    }
    if ticket.seat.caller.calls == 0 { callerCount -= 1 }
    count -= 1
    _ = oldest()
    _ = first(in: ticket.track)
    if entries > 4 * count + 256 { rebuild() }
  }

  func endTurn(of call: Call) {
    call.ticket?.seat.endTurn()
    call.ticket?.seatAtWorker?.endTurn()
  }

  private mutating func enter(_ call: Call) {
    guard let ticket = call.ticket else { invariantFailure("a call joins a line without a ticket") }
    let order = byTrack[ticket.track] ?? TurnOrder()
    if order.isEmpty { byTrack[ticket.track] = order }
    let seat = ticket.seatAtWorker ?? ticket.seat
    let callers = order.value(of: seat.tenant, orMake: TurnOrder.init)
    let users = callers.value(of: seat.caller, orMake: TurnOrder.init)
    users.value(of: seat.user, orMake: Line.init).add(call, ticket, by: ticket.order)
    all.add(call, ticket, by: ticket.since)
    entries += 2
  }

  /// Drops the entries that were left behind.
  private mutating func rebuild() {
    let old = exchange(&all, with: Line())
    var oldEntries = exchange(&entries, with: 0)
    byTrack = [:]
    while let call = old.first(entries: &oldEntries) {
      old.removeFirst()
      enter(call)
    }
    invariant(entries == 2 * count, "\(count) ready calls have \(entries) entries")
  }
}
