import Base
import ChannelMessages
import Codec

// The queue's keys and terms, and its reports to the catalogue.
extension QueueEngine {
  /// The first worker sets the queue's identity. A worker with another one gets no calls, as it could not open them.
  mutating func configure(_ request: QueueRequest, from id: UInt64, _ worker: Worker, at now: Now)
    throws(Fault)
  {
    let asked = request.config ?? QueueConfig()
    if isLane {
      worker.isConfigured = exists && asked.identity == table.config.identity
      return
    }
    let sizes =
      asked.keys.flatMap { [$0.publicKey.count, $0.signature.count, $0.wrapped.count] } + [
        asked.identity.count
      ]
    guard sizes.allSatisfy((1...256).contains), asked.keys.count <= 1,
      asked.keys.allSatisfy({ $0.endorsement.count <= Limits.queueEndorsementBytes }),
      Limits.queueAttempts.contains(asked.maxAttempts),
      asked.callers.count <= Limits.queueCallers,
      asked.callers.allSatisfy({ $0 == "*" || isOrgName($0) }),
      asked.keepSeconds <= Limits.queueKeepSeconds
    else { throw Fault(.badRequest, "the queue's configuration is out of bounds") }
    let before = table.config
    guard before.identity.isEmpty ? !asked.keys.isEmpty : before.identity == asked.identity else {
      return sendConfig(to: id, at: now)
    }
    let terms = try Terms(asked, checking: request.listing, of: name)
    let keys =
      before.keys
      + asked.keys.filter { key in
        key.number == (before.keys.last?.number ?? 0) + 1 && before.keys.count < Limits.queueKeys
          && !before.keys.contains { $0.id == key.id }
      }
    if keys.isEmpty { return sendConfig(to: id, at: now) }
    if keys != before.keys, termsBudget.isSpent {
      throw Fault(.unavailable, "the configuration of \(name) changes too often: try again")
    }
    worker.isConfigured = true
    history.unsent.noteServed()
    election.receive(terms, claimed: request.rank, from: worker, at: now)
    if reviewTerms() || keys != before.keys { return writeTerms(keys: keys, at: now) }
    // The worker may have come back through another region.
    reporter.noteChange()
    reportIfDue(at: now)
    sendConfig(to: id, at: now)
  }

  mutating func tickTerms(at now: Now) {
    election.tick()
    termsBudget.tick()
    reporter.tick()
    if reviewTerms() { writeTerms(keys: table.config.keys, at: now) }
    reportIfDue(at: now)
  }

  /// Returns whether the log needs an entry. Beyond the budget, the election waits for a later tick.
  private mutating func reviewTerms() -> Bool { !termsBudget.isSpent && election.review() }

  /// One entry has both the rights and the listing, so that no crash leaves one replica's rights with another's record.
  func configEntry(_ config: QueueConfig) -> QueueEntry {
    let terms = isLane ? QueueTerms(history: fences.history) : election.stored
    return QueueEntry(config: config, terms: terms.encoded())
  }

  /// Stores the result of the election, and tells those whom it concerns.
  private mutating func writeTerms(keys: [QueueKey], at now: Now) {
    guard var next = election.holding?.config else {
      invariantFailure("queue \(name) has no terms to store")
    }
    next.keys = keys
    let before = table.config
    let entry = configEntry(next)
    termsBudget.spend(bytes: entry.encodedSize)
    write(entry, at: now)
    if next.callers != before.callers || !election.hasFallenBack { dismissCallers(at: now) }
    reporter.noteChange()
    reportIfDue(at: now)
    let concernsAll = next != before
    for id in clients.keys.sorted() where concernsAll || clients[id]?.worker?.isConfigured == true {
      sendConfig(to: id, at: now)
    }
  }

  /// Cuts off the tenants that may no longer call. A fallback lets their accepted calls run, as it may last only for a restart.
  mutating func dismissCallers(at now: Now) {
    for (id, client) in clients.sorted(by: { $0.key < $1.key })
    where !mayCall(client.identity.tenant) {
      close(id, Self.refusal(name, of: client.identity.tenant, isWorker: false))
    }
    if election.hasFallenBack || table.usage.keys.allSatisfy(mayCall) { return }
    for call in table.calls.values.sorted() where call.row.state.isOpen && !mayCall(call.row.tenant)
    {
      fail(call, "forbidden", "the caller's tenant may no longer call the skill", at: now)
    }
  }

  /// Drops the keys that no stored request is sealed to, but for the newest two: callers may not have heard of the newest.
  mutating func dropUnusedKeys(at now: Now) {
    var next = table.config
    guard next.keys.count > 2 else { return }
    next.keys = next.keys.dropLast(2).filter { table.keyUses[$0.id] != nil } + next.keys.suffix(2)
    if next != table.config { write(configEntry(next), at: now) }
  }

  // MARK: the catalogue

  /// Has the state reported although it has not changed, also if the queue does not exist. May precede `begin`.
  public mutating func repeatReport() { reporter.repeatReport() }

  mutating func reportIfDue(at now: Now) {
    if isLane { return }
    if scheduler.workers.recount(at: now.monotonic) { reporter.noteChange() }
    guard reporter.isDue else { return }
    let workers = scheduler.workers.healthy(at: now.monotonic)
    if let report = reporter.nextReport(of: name, election.holding, workers: workers) {
      emit(.report(report))
    }
  }
}
