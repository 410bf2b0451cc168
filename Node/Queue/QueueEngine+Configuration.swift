public import Base
import CallRules
import ChannelMessages
import Codec
import Digest

// The queue's keys and terms, and its reports to the catalogue.
extension QueueEngine {
  /// The first worker sets the queue's identity. A worker with another one gets no calls, as it could not open them.
  func configure(_ stated: Declaration, from id: UInt64, _ worker: Worker, at now: Now)
    throws(Fault)
  {
    let asked = stated.config
    if isLane {
      worker.isConfigured = false
      if exists, asked.identity == table.config.identity { enlist(worker, stated, at: now) }
      return
    }
    let sizes =
      asked.keys.flatMap { [$0.publicKey.count, $0.signature.count, $0.wrapped.count] } + [
        asked.identity.count
      ]
    guard sizes.allSatisfy((1...256).contains), asked.keys.count <= 1,
      asked.keys.allSatisfy({ $0.endorsement.count <= Limits.queueEndorsementBytes }),
      stated.hasTerms
    else { throw Fault(.badRequest, "the queue's configuration is out of bounds") }
    let before = table.config
    guard before.identity.isEmpty ? !asked.keys.isEmpty : before.identity == asked.identity else {
      return sendConfig(to: id, at: now)
    }
    let terms = try Terms(asked, checking: stated.listing, of: name)
    let keys: [QueueKey] = asked.keys.first.map(keys(with:)) ?? before.keys
    if keys.isEmpty { return sendConfig(to: id, at: now) }
    if keys != before.keys, termsBudget.isSpent {
      throw Fault(.unavailable, "the configuration of \(name) changes too often: try again")
    }
    enlist(worker, stated, record: terms.listing?.signed?.record ?? [], at: now)
    history.unsent.noteServed()
    election.receive(terms, claimed: stated.rank, from: worker, at: now)
    if reviewTerms() || keys != before.keys { return writeTerms(keys: keys, at: now) }
    // The worker may have come back through another region.
    reporter.noteChange()
    reportIfDue(at: now)
    sendConfig(to: id, at: now)
  }

  /// A renewed credential endorses the newest key again, so renewals do not use up the queue's keys.
  private func keys(with offered: QueueKey) -> [QueueKey] {
    let keys: [QueueKey] = table.config.keys
    var newest: QueueKey? = keys.last
    newest?.endorsement = offered.endorsement
    if newest == offered, !offered.endorsement.isEmpty { return keys.dropLast() + [offered] }
    let isNext: Bool =
      offered.number == (newest?.number ?? 0) + 1 && !keys.contains { $0.id == offered.id }
    return isNext && keys.count < Limits.queueKeys ? keys + [offered] : keys
  }

  /// A worker that states no release is known by its record and its version.
  private func enlist(
    _ worker: Worker, _ stated: Declaration, record: [UInt8] = [], at now: Now
  ) {
    let release = stated.release ?? xxh64(record, seed: xxh64(utf8: worker.version))
    var own = stated.hasTerms ? stated.config : table.config
    own.maxInput = stated.config.maxInput
    if fault == .workerTermsIgnored { own = QueueConfig(callers: ["*"], maxAttempts: .max) }
    var terms = WorkerTerms(own, release: release)
    terms.followsPolicy = worker.features.hasPolicies
    terms.readsStates = worker.features.hasQuestions
    terms.acceptsLastTurns = worker.features.hasLastTurns
    scheduler.workers.configure(worker, terms)
    reviewAddress(of: worker, at: now)
    reviewStrictestAttempts(at: now)
  }

  /// A caller that loses this queue cannot know which worker had its call, so it has to assume the lowest limit.
  func reviewStrictestAttempts(at now: Now) {
    let before = attemptsShownToCallers
    strictestAttempts = scheduler.workers.cohorts.lazy.map(\.terms.attempts).min()
    guard attemptsShownToCallers != before else { return }
    for id in clients.keys.sorted() where clients[id]?.lease != nil { sendConfig(to: id, at: now) }
  }

  var attemptsShownToCallers: UInt32 { min(strictestAttempts ?? .max, table.config.maxAttempts) }

  func setPaused(_ isPaused: Bool, at now: Now) {
    guard !isLane, exists, table.config.paused != isPaused else { return }
    var next = table.config
    next.paused = isPaused
    writeConfig(configEntry(next), at: now)
    for id in clients.keys.sorted() where followers.contains(id) { sendConfig(to: id, at: now) }
  }

  func tickTerms(at now: Now) {
    election.tick()
    termsBudget.tick()
    reporter.tick()
    if reviewTerms() { writeTerms(keys: table.config.keys, at: now) }
    reportIfDue(at: now)
  }

  /// Returns whether the log needs an entry. Beyond the budget, the election waits for a later tick.
  private func reviewTerms() -> Bool { !termsBudget.isSpent && election.review() }

  /// One entry has both the rights and the listing, so that no crash leaves one replica's rights with another's record.
  func configEntry(_ config: QueueConfig) -> QueueEntry {
    var terms = isLane ? QueueTerms(history: fences.history) : election.stored
    terms.needsScrub = compaction.scrub.isPending
    scheduler.limits.store(in: &terms, clockOffset: clock.offset)
    return QueueEntry(config: config, terms: terms.encoded())
  }

  func storeLingering(mayFall: Bool = false, at now: Now) {
    guard table.config.maxRunning > 0 || scheduler.limits.countsHandlers else { return }
    scheduler.limits.noteLingering(scheduler.workers.lingering, mayFall: mayFall, at: now.monotonic)
    storeLimits(at: now)
  }

  /// Follows a change of a handler's pause, and a start. Outputs wait for the entry, so every later owner holds to the limits.
  func storeLimits(at now: Now) {
    guard exchange(&scheduler.limits.needsEntry, with: false), exists else { return }
    write(configEntry(table.config), at: now)
  }

  /// Stores the result of the election, and tells those whom it concerns.
  private func writeTerms(keys: [QueueKey], at now: Now) {
    guard var next = election.holding?.config else {
      invariantFailure("queue \(name) has no terms to store")
    }
    next.keys = keys
    let before = table.config
    next.paused = before.paused
    let entry = configEntry(next)
    termsBudget.spend(bytes: entry.encodedSize)
    writeConfig(entry, at: now)
    reporter.noteChange()
    reportIfDue(at: now)
    let concernsAll = next != before
    for id in clients.keys.sorted() where concernsAll || clients[id]?.worker?.isConfigured == true {
      sendConfig(to: id, at: now)
    }
  }

  /// Stores a configuration, and applies its rights and limits. The jobs of a tenant that it leaves out stay stored.
  func writeConfig(_ entry: QueueEntry, at now: Now) {
    write(entry, at: now)
    scheduler.limits.configure(table.config)
    guard scheduler.rights.configure(table.config) else { return }
    reviewClients(at: now)
    reviewResidentCalls(at: now)
  }

  /// Ends the jobs that wait in vain for their tenant to be admitted again, as it is suspended or being deleted.
  public func dismissTenants(where isGone: (String) -> Bool, at now: Now) {
    // The host asks again at each tick.
    guard walks.isEmpty else { return }
    let waiting: [String] = Array(scheduler.dormant.forbidden.keys) + lines.pagedWaiting.keys
    let tenants = waiting.filter { isGone($0) && scheduler.rights.isClosed(to: $0) }
    if !tenants.isEmpty { addWalk(.dismiss(Set(tenants))) }
  }

  func forbid(_ call: Call, at now: Now) {
    fail(call, "forbidden", "the caller's tenant may no longer call the skill", at: now)
  }

  /// Drops the keys that no stored request is sealed to, but for the newest two: callers may not have heard of the newest.
  func dropUnusedKeys(at now: Now) {
    var next = table.config
    guard next.keys.count > 2 else { return }
    next.keys =
      next.keys.dropLast(2).filter { table.sums.keyUses[$0.id] != nil } + next.keys.suffix(2)
    if next != table.config { write(configEntry(next), at: now) }
  }

  // MARK: the catalogue

  /// Has the state reported although it has not changed, also if the queue does not exist. May precede `begin`.
  public func repeatReport() { reporter.repeatReport() }

  func reportIfDue(at now: Now) {
    if isLane { return }
    if scheduler.workers.recount(at: now.monotonic) { reporter.noteChange() }
    guard reporter.isDue else { return }
    let workers = scheduler.workers.healthy(at: now.monotonic)
    if let report = reporter.nextReport(of: name, election.holding, workers: workers) {
      emit(.report(report))
    }
  }
}
