import Base
import ChannelMessages

/// Decides which call runs next, and on which worker. docs/internals/queues.md gives the rules and their reasons.
struct Scheduler {
  var workers: WorkerPool
  var ready = ReadyCalls()
  var groups = CallGroups()
  var routes = AffinityRoutes()
  let fault: QueueFault?

  /// Takes the rows of a log that was just read.
  mutating func restore(_ calls: [Call]) {
    for call in calls.filter({ $0.row.place != 0 }).sorted(by: { $0.row.place < $1.row.place }) {
      groups.update(call)
    }
    for call in calls where call.row.state == .route || call.row.state == .leased {
      if call.row.state == .route { routes.restore(call) }
      workers.expect(call.row.worker, leaseMilliseconds: call.row.leaseMs)
    }
  }

  /// Puts a call among the ready ones, or takes it out. Returns the time at which it has to be placed again.
  @discardableResult
  mutating func place(_ call: Call, in table: CallTable, at now: Now) -> Instant? {
    guard call.row.state == .waiting, groups.obstacle(of: call) == nil || fault == .groupsUnordered
    else {
      ready.remove(call)
      return nil
    }
    if call.row.notBeforeUnixMs > call.time(now) {
      ready.remove(call)
      return call.instant(call.row.notBeforeUnixMs, now)
    }
    if call.row.losses > 0, call.sharesAt == nil {
      call.sharesAt = now.monotonic + .seconds(Limits.queueApartSeconds)
    }
    let name = Turn.Name(tenant: call.row.tenant, agent: call.row.agent, share: call.row.share)
    let track = track(of: call, in: table, at: now.monotonic)
    ready.set(call, of: fault == .firstComeFirstServed ? Turn.Name() : name, in: track, at: now)
    return call.sharesAt.flatMap { $0 > now.monotonic ? $0 : nil }
  }

  /// The first call in fair order that a worker can take. `hasCredit`: whether a stream accepts another piece.
  mutating func next(in table: CallTable, at now: Now, hasCredit: (UInt64) -> Bool) -> (
    call: Call, worker: Worker
  )? {
    guard ready.count > 0, let oldest = ready.oldest() else { return nil }
    var best: (call: Call, ticket: ReadyCalls.Ticket, worker: Worker)?
    for call in firstCalls(in: table, at: now) {
      guard let ticket = call.ticket, best.map({ ticket.isBefore($0.ticket) }) ?? true else {
        continue
      }
      func fits(_ worker: Worker) -> Bool {
        canTake(worker, ticket.track.kind, in: table, at: now.monotonic)
          && worker.client.map(hasCredit) == true
      }
      let worker =
        ticket.track.worker == 0
        ? chooseWorker(for: call, oldest: oldest, at: now, where: fits)
        : workers[ticket.track.worker].flatMap { fits($0) ? $0 : nil }
      if let worker { best = (call, ticket, worker) }
    }
    return best.map { ($0.call, $0.worker) }
  }

  private func chooseWorker(for call: Call, oldest: Call, at now: Now, where fits: (Worker) -> Bool)
    -> Worker?
  {
    let last = call.row.worker
    guard workers.spansRegions, fault != .regionsIgnored else {
      return workers.choose(avoiding: last, where: fits)
    }
    guard workers.home != nil else {
      return workers.choose(in: call.region, avoiding: last) { $0.id != last && fits($0) }
        ?? workers.choose(avoiding: last, where: fits)
    }
    // The oldest call decides, or young calls whose turn it is would keep a backlog from spilling over.
    let waited = Interval.milliseconds(oldest.time(now) - oldest.row.createdUnixMs)
    // A region's only worker may be the cause of the failure, and would use up all attempts.
    if last != 0, call.row.starts > 0 {
      let region = workers.nearestRegion(after: waited, at: now.monotonic) {
        $0.id != last && fits($0)
      }
      if let region { return workers.choose(in: region, avoiding: last, where: fits) }
    }
    return workers.nearestRegion(after: waited, at: now.monotonic, where: fits)
      .flatMap { workers.choose(in: $0, avoiding: last, where: fits) }
  }

  /// Ends the turns that the answer of `next` has used.
  mutating func noteLease(of call: Call, to worker: Worker) {
    ready.endTurn(of: call)
    if call.ticket?.track.worker == 0 { workers.endTurn(of: worker) }
  }

  /// The first call of each track. A call whose key has got a route, or has lost its worker, changes tracks here.
  private mutating func firstCalls(in table: CallTable, at now: Now) -> [Call] {
    var calls: [Call] = []
    var hasMoved = false
    for track in ready.tracks {
      while let call = ready.first(in: track) {
        if self.track(of: call, in: table, at: now.monotonic) == track {
          calls.append(call)
          break
        }
        place(call, in: table, at: now)
        hasMoved = true
      }
    }
    return hasMoved ? firstCalls(in: table, at: now) : calls
  }

  func track(of call: Call, in table: CallTable, at now: Instant) -> Track {
    var track = Track(worker: 0, kind: call.row.parent == 0 ? .plain : .nested)
    if let id = AffinityRoutes.worker(of: call.row.affinity, in: table),
      workers[id]?.keepsRoutes == true, fault != .routesForgotten
    {
      track.worker = id
    }
    if let sharesAt = call.sharesAt, fault != .suspectsTogether {
      track.kind = .suspect(slotsEach: now < sharesAt ? .max : slotsEach(of: call, table.config))
    }
    return track
  }

  private func canTake(_ worker: Worker, _ kind: Track.Kind, in table: CallTable, at now: Instant)
    -> Bool
  {
    guard fault == .silentWorkerLeased ? worker.isConfigured : worker.isHealthy(at: now),
      worker.hasFreeSlot(beside: table.leases[worker.id] ?? [:], at: now)
    else { return false }
    guard case .suspect(let own) = kind, let others = table.suspects[worker.id] else { return true }
    let each = worker.slots / (others.count + 1)
    return own <= each && others.allSatisfy { slotsEach(of: $0, table.config) <= each }
  }

  /// How thinly suspects are spread beside this one. Each loss narrows the search for the guilty call sixteenfold, and the
  /// last attempt has no other suspect beside it.
  private func slotsEach(of call: Call, _ config: QueueConfig) -> Int {
    if call.row.isLastAttempt(of: config) || call.row.losses > 3 { return .max }
    return 1 << (4 * (Int(call.row.losses) - 1))
  }
}
