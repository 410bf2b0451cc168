public import Base
import CallRules
public import ChannelMessages
import Rights

// A lane copies its main queue's configuration, and leases calls only under their callers' fences.
/// The main queue alone decides on identity, keys, terms and listing. A lane that is cut off from it applies the keys and the
/// list of callers that it has last stored. A lane keeps the newest two keys and those of its stored requests; beyond 64, the
/// oldest key's calls fail with `call_lost`. So do all open calls when the main queue has another identity.
///
/// A lane is closed while the skill has a `rate` or `max_running`, while a worker below revision 2 runs, and while its main
/// queue is on a node of 0.2.0. A dead letter from before such a limit is retried in the lane, which counts separately.
extension QueueEngine {
  /// The host keeps a lane's stream to its main queue in this state, and gives the answers to `receiveMain`.
  public var followState: FollowState { following.state }

  /// A lane that cannot reach its main queue knows from its stored configuration that it must not start calls.
  var isClosedLane: Bool { following.isClosed || isLane && table.config.needsOneQueue }

  /// Whether a caller is attached to the lane.
  private var hasCallers: Bool { clients.values.contains { $0.worker == nil } }

  /// Whether a caller follows a call. A stored result does not show that, as its FINISH may have been lost with a stream.
  public var hasReaders: Bool { clients.values.contains { $0.worker == nil && !$0.calls.isEmpty } }

  /// The host sets a lane's intake after the load, and whenever it may have changed.
  public func setIntake(_ next: LaneIntake, at now: Now) {
    guard isLane, exchange(&intake, with: next) != next else { return }
    if !following.isWaiting { announceConfig(at: now) }
    if next == .draining { check(table.calls.all.sorted(), for: .closedLane, at: now) }
  }

  // MARK: the main queue

  /// Takes the main queue's CONFIG. One of a node without lanes only closes the lane.
  public func receiveMain(_ response: QueueResponse, at now: Now) {
    guard isLane, response.kind == .config else { return }
    let before = (config: table.config, following: following, isClosed: isClosedLane)
    let main = response.config ?? QueueConfig()
    // The main queue may have expired without knowing of these calls. Its next worker can still open them.
    let isOrphaned = main.identity.isEmpty && !table.isEmpty
    following.receive(response, isOrphaned: isOrphaned)
    if QueueFeatures(of: response).hasLanes, !isOrphaned { adopt(main, at: now) }
    let hasTurned = isClosedLane != before.isClosed
    if before.following.isWaiting || hasTurned || table.config != before.config {
      announceConfig(at: now)
    }
    guard hasTurned || table.config.needsOneQueue != before.config.needsOneQueue else { return }
    check(table.calls.all.sorted(), for: .closedLane, at: now)
  }

  private func adopt(_ main: QueueConfig, at now: Now) {
    var next = main.identity.isEmpty ? QueueConfig() : main
    if next.identity != table.config.identity {
      discardRequests(for: Set(table.sums.keyUses.keys), "the skill's queue has been deleted")
      for client in clients.values { client.worker?.isConfigured = false }
    }
    // As in `dropUnusedKeys`. The main queue does not know which keys this lane's calls use.
    let newest = next.keys.suffix(2)
    let used = table.config.keys.filter { key in
      next.identity == table.config.identity && table.sums.keyUses[key.id] != nil
        && !newest.contains { $0.id == key.id }
    }
    next.keys = (used + newest).suffix(Limits.queueKeys)
    let dropped = (used + newest).dropLast(Limits.queueKeys).map(\.id)
    discardRequests(for: Set(dropped), "the call's key has been replaced too often")
    guard next != table.config else { return }
    writeConfig(configEntry(next), at: now)
  }

  /// Ends the calls, and deletes the dead letters, that no worker could open any more.
  private func discardRequests(for keys: Set<UInt64>, _ reason: String) {
    if !keys.isEmpty { addWalk(.discard(keys: keys, reason: reason)) }
  }

  func discardRequest(of call: Call, _ reason: String, at now: Now) {
    if call.row.state.isOpen { fail(call, "call_lost", reason, at: now) }
    if call.row.state == .dead { remove(call, at: now) }
  }

  private func announceConfig(at now: Now) {
    for id in clients.keys.sorted() { sendConfig(to: id, at: now) }
    for stream in earlyCallers.takeAll() {
      attach(stream.id, stream.identity, stream.open, at: now)
      for request in stream.requests { receive(request, from: stream.id, at: now) }
    }
  }

  /// Gives a call that no worker holds back to its caller, if the lane is closed or draining, or the caller recalls it.
  func returnIfClosed(_ call: Call, at now: Now) {
    let isResendable: Bool =
      call.row.state == .waiting && call.input.cost <= Limits.laneResendableBytes
    // A saved state does not move with its call. But a lane cannot count a start against the skill's limits.
    let staysWithState: Bool = call.row.hasState && !table.config.needsOneQueue
    let isClosing: Bool = !staysWithState && (isClosedLane || intake == .draining && isResendable)
    // A caller recalls calls only from a lane without workers.
    let isRecalled: Bool = isLane && callerLeases[call.row.caller]?.recalls == true && isResendable
    guard isClosing || isRecalled, call.row.caller != 0,
      call.row.state == .waiting || call.row.state == .uploading
    else { return }
    fail(call, LaneIntake.refusal.code, LaneIntake.refusal.reason, at: now)
  }

  /// A caller that reaches the main queue through another region takes its calls back from a lane without workers.
  func recallCalls(of caller: CallerLeases.Lease, isAsked: Bool, at now: Now) {
    caller.recalls = isAsked && workerCount(at: now) == 0
    guard caller.recalls, now.monotonic >= caller.nextRecall else { return }
    caller.nextRecall = now.monotonic + .seconds(1)
    check(caller.calls.sorted(), for: .closedLane, at: now)
  }

  /// Takes the present round trip to the region of each worker.
  public func updateDistances(by roundTrip: (String) -> Interval) {
    scheduler.workers.updateDistances(by: roundTrip)
  }

  func tickLane(at now: Now) {
    following.noteUse(
      hasClients: !clients.isEmpty || !earlyCallers.isEmpty,
      hasCallers: hasOpenCalls || hasCallers, at: now.monotonic)
    if exists, following.giveUpWaiting(at: now.monotonic) { announceConfig(at: now) }
    for id in earlyCallers.overdue(at: now.monotonic) { close(id, EarlyCallers.refusal) }
    fences.leaseMilliseconds = scheduler.workers.longestLeaseMilliseconds
    let due = callerLeases.withCalls { fences.isDue($0, at: now.monotonic) }
    for caller in due { askForFence(of: caller, at: now) }
  }

  // MARK: clients

  /// Returns whether the stream may attach at once. Otherwise it waits, or has been closed.
  func enterLane(
    _ id: UInt64, _ identity: QueueClient, _ opening: Opening, _ open: QueueRequest, at now: Now
  ) -> Bool {
    var caller: CallerOpening?
    if case .caller(let stated) = opening { caller = stated }
    guard QueueFeatures(of: open).hasLanes, caller?.id != 0 else {
      emit(.close(id, Fault(.badRequest, "a lane requires a caller or a worker of revision 2")))
      return false
    }
    let isCaller = caller != nil
    if let fence = caller?.fence, fences.hasLostEntries(since: fence) {
      if fences.noteLoss(shownBy: fence) { write(configEntry(table.config), at: now) }
      // A worker may still hold its calls. The caller waits until its fence has expired, as for a lane that is down.
      emit(.close(id, Fault(.unavailable, "lane \(name) has lost the caller's calls")))
      return false
    }
    following.noteArrival(
      isCaller: isCaller && scheduler.rights.ruling(on: identity.party, isWorker: false).isAllowed,
      at: now.monotonic)
    // The leases on a returning caller's calls need its fence, and the lane has followed the main queue while it had them.
    if let caller, exists, callerLeases[caller.id]?.hasCalls == true,
      following.giveUpWaiting(at: .distantFuture)
    {
      announceConfig(at: now)
    }
    // A worker does not wait, as its leases would run out.
    guard isCaller, following.isWaiting else { return true }
    earlyCallers.add(id, identity, open, at: now.monotonic)
    return false
  }

  // MARK: fences

  /// The fence for the next answer to a stream; nil: it needs none.
  func fence(for id: UInt64, at now: Now) -> QueueFence? {
    guard isLane, exists, let caller = clients[id]?.lease else { return nil }
    return fences.issue(to: caller, table.log, at: now.monotonic)
  }

  /// The call's caller, if its fence does not allow a lease of this length. A retried dead letter has no caller.
  func unfencedCaller(of call: Call, lease milliseconds: UInt32, at now: Now) -> CallerLeases.Lease?
  {
    guard isLane, call.row.caller != 0 else { return nil }
    guard let caller = callerLeases[call.row.caller] else {
      invariantFailure("an open call in lane \(name) has no caller's lease")
    }
    return fences.allow(milliseconds, for: caller, at: now.monotonic) ? nil : caller
  }

  /// Has a call wait for its caller's next fence, to be leased or to have its lease extended.
  func park(_ call: Call, of caller: CallerLeases.Lease, at now: Now) {
    scheduler.ready.remove(call)
    caller.parked.insert(call)
    askForFence(of: caller, at: now)
  }

  private func askForFence(of caller: CallerLeases.Lease, at now: Now) {
    guard let id = caller.client, fences.isDue(caller, at: now.monotonic) else { return }
    sendRenewed(0, to: id, at: now)
  }

  func receive(_ fence: QueueFence?, from id: UInt64, at now: Now) {
    guard isLane, let fence, let caller = clients[id]?.lease,
      fences.receive(fence, from: caller, at: now.monotonic)
    else { return }
    let calls = exchange(&caller.parked, with: []).sorted()
    for call in calls { reschedule(call, at: now) }
    // After a failover, a worker's next renewal might come too late.
    for holder in Set(calls.filter { $0.row.state == .leased }.map(\.row.worker)).sorted() {
      if let worker = scheduler.workers[holder] { extendLeases(of: worker, at: now) }
    }
  }
}
