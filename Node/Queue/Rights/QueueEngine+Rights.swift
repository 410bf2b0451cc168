import Base
import CallRules
import ChannelMessages
import Codec
import CredentialMessages
import Rights

// A queue enforces policies and bans on its clients and its stored calls (docs/internals/dispatch.md). A refused client's
// stream is closed. The stored calls fare as follows:
//
// - A caller is revoked, banned or no longer listed: its open calls are cancelled, and its failed jobs and dead letters
//   lose their requests.
// - A caller's tenant is suspended, or the workers' `callers` omit it: its jobs wait, and running ones finish. If both
//   hold, the jobs fail. The calls without a key of an omitted tenant fail at once, as nobody could fetch their results.
// - A worker is revoked: its leases end as interrupted, and its terms give way to another worker's. A new owner does not
//   know the parties of disconnected workers, so there such a lease has to expire.
// - The author of a saved state is revoked: the call is cancelled, at the latest when it returns to memory.
//
// A certificate's expiry changes no stored call. Its streams stay for 60 s, in which a new call gets `token_expired`, and a
// worker gets no new lease.
extension QueueEngine {
  /// Whether a call may still start, if only after an operator's retry.
  public var hasStoredRequests: Bool { !table.sums.keyUses.isEmpty }

  /// Whether a sleeping queue needs a tick, as rights have changed that may concern its calls.
  public var isBehindRights: Bool {
    hasStoredRequests && known.hasChanged(for: judgedAccounts, since: appliedRights)
  }

  /// The accounts whose rules decide on the stored calls.
  var judgedAccounts: [String] { [name.tenant] + table.sums.usage.keys }
  private var known: KnownRights { scheduler.rights.known }

  /// Precedes each input, so a queue that has slept through a change does not act on the old rights.
  func followRights(at now: Now) {
    if now.unixSeconds > workerParties.nextExpiryUnix {
      for id in workerParties.takeExpired(atUnix: now.unixSeconds) {
        scheduler.workers[id]?.expire()
      }
    }
    guard appliedRights != known.edition, known.isCurrent else { return }
    let concernsCalls: Bool = isBehindRights
    let since: Int = exchange(&appliedRights, with: known.edition)
    scheduler.limits.callerRates.dropFullBuckets(at: now.monotonic)
    reviewClients(at: now)
    dismissWorkers(at: now)
    guard concernsCalls else { return }
    if known.isStricter(for: judgedAccounts, since: since),
      let withdrawal = scheduler.rights.beginWithdrawal(lastArrival: table.lastArrival)
    {
      addWalk(.withdraw(withdrawal))
    }
    reviewResidentCalls(at: now)
  }

  // MARK: clients

  /// Closes the stream unless its agent has the right. Returns whether it stays.
  func admitClient(_ id: UInt64, isWorker: Bool) -> Bool {
    guard let party = clients[id]?.identity.party else { return false }
    if isWorker, party.tenant != name.tenant {
      close(id, Self.refusal(name, of: party.tenant, isWorker: true))
      return false
    }
    let ruling: Ruling = scheduler.rights.ruling(on: party, isWorker: isWorker)
    guard ruling.isAllowed else {
      let early = Fault(.unavailable, Obstacle.stalePolicy.reason(tenant: party.tenant))
      close(id, known.isCurrent ? ruling.fault(for: party, skill: name.main.description) : early)
      return false
    }
    clients[id]?.ratedRule = nil
    if case .listed(let rule) = ruling, rule.rate != nil { clients[id]?.ratedRule = rule }
    return true
  }

  func reviewClients(at now: Now) {
    for (id, client) in clients.sorted(by: { $0.key < $1.key }) where !followers.contains(id) {
      let before: PolicyTerms.Caller? = client.ratedRule
      guard admitClient(id, isWorker: client.worker != nil) else { continue }
      if isLane, client.ratedRule != before { sendConfig(to: id, at: now) }
    }
  }

  /// Takes the leases and the terms of the workers that may no longer serve. Their streams are closed.
  private func dismissWorkers(at now: Now) {
    for (id, party) in workerParties.all.sorted(by: { $0.key < $1.key }) {
      let ruling: Ruling = scheduler.rights.ruling(on: party, isWorker: true)
      // A worker may come back with its certificate, and finish its calls.
      if ruling.isAllowed || ruling == .noCertificate { continue }
      workerParties.remove(id)
      scheduler.workers[id]?.expire()
      election.expel(id)
      let reason: String = "the worker's credential has been revoked"
      for call in leases(of: id) { endLease(of: call, .interrupted, reason, at: now) }
    }
  }

  func forgetDepartedWorkers() {
    for id in workerParties.all.keys
    where scheduler.workers[id] == nil && table.leases[id] == nil && election.rank(of: id) == 0 {
      workerParties.remove(id)
    }
  }

  // MARK: stored calls

  /// The running calls go first. A paged call meets the new rights in a walk, or when it returns to memory.
  func reviewResidentCalls(at now: Now) {
    let running: [Call] = table.leases.values.flatMap(\.values).sorted()
    let others: [Call] = table.calls.all.filter { $0.row.state.isOpen && $0.row.state != .leased }
      .sorted()
    check(running + others, for: .changedRights, at: now)
    // A review that is under way does not begin again, or a stream of changes could stop all starts.
    guard background.heldCalls.isEmpty else { return }
    background.heldCalls = Fifo(others.filter { $0.dormancy == .forbidden })
  }

  func applyRights(to call: Call, at now: Now) {
    guard !cancelIfWithdrawn(call, at: now), call.row.state.isOpen else { return }
    // This caller has got `forbidden`, and nobody else can fetch the result.
    if !call.row.keyed, call.row.caller != 0,
      scheduler.rights.admission(of: call) == .held(.forbidden)
    {
      forbid(call, at: now)
    } else {
      reschedule(call, at: now)
    }
  }

  /// Returns whether the caller has lost the right. The call then loses its request, so that nobody can retry it.
  @discardableResult
  func cancelIfWithdrawn(_ call: Call, at now: Now) -> Bool {
    guard call.row.keepsInput, scheduler.rights.admission(of: call) == .cancelled,
      let ruling = scheduler.rights.cancellation(of: call)
    else { return false }
    cancel(call, because: text(of: ruling, for: call.row.party), at: now)
    return true
  }

  /// The walk reads only the pages that may have a refused call, and makes a new roster of the callers that remain.
  func prepare(_ withdrawal: Withdrawal) {
    let roster: Roster = table.pages.roster
    withdrawal.pagedTenants = roster.refusedTenants(in: name, under: withdrawal.table)
    table.pages.nextRoster = withdrawal.pagedTenants.map(roster.without) ?? Roster()
  }

  func endWithdrawal() {
    if let next = table.pages.nextRoster.take() { table.pages.roster = next }
    scheduler.rights.endWithdrawal()
  }

  // MARK: operators

  /// Says why callers refuse the newest key, or why the last worker gets no calls; nil: no credential is the cause.
  func credentialProblem(at now: Now) -> String? {
    if isLane { return nil }
    if let party = workerParties.latest,
      let ruling = known.table.exclusion(of: party, .live(atUnix: now.unixSeconds)),
      workerCount(at: now) == 0
    {
      return "the skill's last worker may not serve: \(text(of: ruling, for: party))"
    }
    return keyProblem(at: now).map { "callers refuse the skill's newest key: \($0)" }
  }

  private func keyProblem(at now: Now) -> String? {
    guard let bytes = table.config.keys.last?.endorsement, !bytes.isEmpty,
      let endorsement = try? EncodedEndorsement(decoding: bytes),
      let proof = try? EncodedProof(decoding: endorsement.proof),
      let certificate = known.certificate(proof.certificate)
    else { return nil }
    let party = Party(certificate, tenant: name.tenant)
    if let ruling = known.table.dismissal(of: party, .live(atUnix: now.unixSeconds)) {
      return text(of: ruling, for: party)
    }
    let generation: UInt32 = max(endorsement.generation, certificate.generation(of: name.skill))
    if let active = scheduler.rights.policy?.generation(of: name.skill), generation < active {
      return "it has generation \(generation), and the policy requires \(active)"
    }
    return endorsement.expiresUnix < now.unixSeconds
      ? "it has expired, and no worker has replaced it" : nil
  }

  private func text(of ruling: Ruling, for party: Party) -> String {
    ruling.text(for: party, skill: name.main.description).displayable(
      bytes: Limits.queueReasonBytes)
  }
}
