import Base
import ChannelMessages

/// Decides whose terms hold while replicas differ: among those that are present, the terms that appeared last.
///
/// Terms get a rising *rank* when they appear. The log has the ranks of running replicas, and each worker repeats its own,
/// so neither a failover nor an outage changes the order. The text of `version` plays no part. A claimed rank is capped at
/// the next new one, so that it cannot keep later terms out.
///
/// A higher rank takes over at once, and a lower one only once it has a steady replica (`Presence`). So a rollback takes
/// effect within 2 s after the last newer worker has stopped, or 10 s after it was killed. Older terms that start again
/// after their last worker has stopped are new terms, and take over at once. A new owner counts all stored terms as present
/// for 10 s, so the order in which workers reconnect does not matter, even for those of version 0.2.0, which have no ranks.
///
/// A node of 0.2.0 drops the listing and the ranks when it writes the configuration. The next upgraded owner lists the
/// skill by its name until a worker attaches. That shows the name of an unlisted skill too, unless the log still has an
/// earlier entry.
struct TermsElection {
  /// The terms that equal replicas share.
  private final class Candidate {
    let digest: [UInt8]
    var rank: UInt64
    /// nil: the log has only the digest, and no replica has come back yet.
    var terms: Terms?
    /// In the order of their arrival.
    var replicas: [Replica] = []
    /// The last owner knew these terms, and their replicas have time to come back.
    var isExpected: Bool

    init(_ digest: [UInt8], rank: UInt64, terms: Terms? = nil, isExpected: Bool = false) {
      self.digest = digest
      self.rank = rank
      self.terms = terms
      self.isExpected = isExpected
    }

    var isRunning: Bool { isExpected || replicas.contains { $0.presence.isRunning } }
    var isPresent: Bool { isExpected || replicas.contains { $0.presence.state != .absent } }
    var steady: [Replica] { replicas.filter { $0.presence.state == .steady } }

    /// Replaces a proof whose replicas have left, since nobody renews that credential.
    func reviewProof() {
      if isExpected { return }
      if replicas.contains(where: { $0.proof == terms?.proof && $0.presence.state != .absent }) {
        return
      }
      if let next = steady.last(where: { !$0.proof.isEmpty }) ?? steady.last {
        terms?.proof = next.proof
      }
    }
  }

  private final class Replica {
    let digest: [UInt8]
    var proof: [UInt8]
    var presence: Presence

    init(_ terms: Terms, isReturning: Bool) {
      digest = terms.digest
      proof = terms.proof
      presence = Presence(isReturning: isReturning)
    }
  }

  /// The log has the ranks of so many other terms, the newest ones. Replicas with further terms rely on their own ranks.
  private static let storedRivals = 16

  /// The terms that hold; nil: no worker has configured the queue.
  private(set) var holding: Terms?
  /// The listing and the ranks that the log has beside the configuration.
  private(set) var stored = QueueTerms()
  /// By digest, and by worker. Each replica is in the list of one candidate.
  private var candidates: [[UInt8]: Candidate] = [:]
  private var replicas: [UInt64: Replica] = [:]
  private var lastRank: UInt64 = 0
  private var expectedTicksLeft: Int64 = 0
  private var isReviewDue = false
  private let fault: QueueFault?

  init(fault: QueueFault?) { self.fault = fault }

  /// 0: the worker has not configured the queue.
  func rank(of worker: UInt64) -> UInt64 {
    replicas[worker].flatMap { candidates[$0.digest]?.rank } ?? 0
  }

  // MARK: the log

  /// A node of 0.2.0 writes the configuration without terms. That must not publish the name of an unlisted skill.
  mutating func replay(_ terms: QueueTerms) {
    let staysUnlisted = terms == QueueTerms() && stored.listing?.unlisted == true
    stored = terms
    if staysUnlisted { stored.listing = SkillListing(unlisted: true) }
  }

  /// Ends the replay of a queue that exists.
  mutating func begin(with config: QueueConfig) {
    let terms = Terms(config, listing: stored.listing)
    holding = terms
    if fault == .ranksForgotten { return stored.rank = 0 }
    lastRank = min(stored.lastRank, 1 << 62)
    expectedTicksLeft = Presence.absenceTicks
    for rival in stored.rivals {
      candidates[rival.digest] = Candidate(rival.digest, rank: rival.rank, isExpected: true)
    }
    candidates[terms.digest] = Candidate(
      terms.digest, rank: stored.rank, terms: terms, isExpected: true)
  }

  // MARK: replicas

  /// Takes a worker's terms. `claimed`: the last rank that it was given; 0: none.
  mutating func receive(_ terms: Terms, claimed: UInt64, from worker: Worker, at now: Now) {
    // A replica that is known here has its rank from this engine.
    let claimed = replicas[worker.id] == nil ? claimed : 0
    if replicas[worker.id]?.digest != terms.digest { remove(worker.id) }
    let known = replicas[worker.id]
    let isNew = known == nil && claimed == 0
    let candidate = candidates[terms.digest] ?? Candidate(terms.digest, rank: 0)
    // The wall clock keeps ranks rising where the log has lost the last one, as in a restore.
    let nextRank = max(lastRank + 1, UInt64(clamping: now.wall.nanoseconds / 1_000_000))
    let appears = isNew && !candidate.isRunning || fault == .lastWorkerWins
    candidate.rank = appears ? nextRank : max(candidate.rank, min(claimed, nextRank))
    lastRank = max(lastRank, candidate.rank)

    // A credential that has just come into use is likely to expire last.
    let hasNewProof = known.map { $0.proof != terms.proof } ?? isNew
    if appears || candidate.terms == nil
      || !terms.proof.isEmpty && (hasNewProof || candidate.terms?.proof == [])
    {
      candidate.terms = terms
    }
    let replica = known ?? Replica(terms, isReturning: !isNew)
    replica.proof = terms.proof
    replica.presence.renew(by: worker)
    if known == nil { candidate.replicas.append(replica) }
    replicas[worker.id] = replica
    candidates[terms.digest] = candidate
    isReviewDue = true
  }

  mutating func receiveRenewal(from worker: Worker, ticksAgo: Int64 = 0) {
    guard worker.isConfigured, let replica = replicas[worker.id] else { return }
    update(replica) { $0.renew(by: worker, ticksAgo: ticksAgo) }
  }

  mutating func detach(_ worker: Worker) {
    replicas[worker.id]?.presence.detach()
    isReviewDue = true
  }

  /// Forgets a replica that has lost the right to serve, without the wait for its return.
  mutating func expel(_ worker: UInt64) {
    if let digest = replicas[worker]?.digest { candidates[digest]?.isExpected = false }
    remove(worker)
    isReviewDue = true
  }

  mutating func tick() {
    for replica in replicas.values { update(replica) { $0.tick() } }
    expect(forTicks: expectedTicksLeft - 1)
  }

  /// Shortens the time for which the replicas of the last engine are expected.
  mutating func expect(forTicks ticks: Int64) {
    guard expectedTicksLeft > 0 else { return }
    expectedTicksLeft = min(max(ticks, 0), expectedTicksLeft)
    guard expectedTicksLeft == 0 else { return }
    for candidate in candidates.values { candidate.isExpected = false }
    isReviewDue = true
  }

  /// Whether the log has the result, and no other terms can come to hold without a stream.
  var isUncontested: Bool { !isReviewDue && stored.rivals.isEmpty }

  /// The ticks until no replica counts as running, if none is heard.
  var expectedTicks: Int64 {
    replicas.values.reduce(expectedTicksLeft) { max($0, $1.presence.runningTicksLeft) }
  }

  /// Whether ticks change nothing while the same workers are heard.
  func isAtRest(isHeard: (UInt64) -> Bool) -> Bool {
    !isReviewDue && expectedTicksLeft == 0
      && replicas.allSatisfy { $0.value.presence.isAtRest(isHeard: isHeard($0.key)) }
  }

  private mutating func update(_ replica: Replica, _ change: (inout Presence) -> Void) {
    let before = replica.presence.state
    change(&replica.presence)
    if replica.presence.state != before { isReviewDue = true }
  }

  private mutating func remove(_ worker: UInt64) {
    guard let replica = replicas.removeValue(forKey: worker),
      let candidate = candidates[replica.digest]
    else { return }
    candidate.replicas.removeAll { $0 === replica }
    if candidate.replicas.isEmpty, !candidate.isExpected { candidates[replica.digest] = nil }
  }

  // MARK: the decision

  /// Applies the rule. Returns whether `holding` or `stored` has changed, so that the log needs an entry.
  mutating func review() -> Bool {
    guard exchange(&isReviewDue, with: false) else { return false }
    // A frozen worker that wakes goes on with its stream, and does not state its terms again.
    for (worker, replica) in replicas
    where replica.presence.state == .absent && !replica.presence.hasStream { remove(worker) }
    candidates = candidates.filter { $0.value.isExpected || !$0.value.replicas.isEmpty }
    let present = candidates.values.filter(\.isPresent).sorted {
      $0.rank != $1.rank ? $0.rank > $1.rank : $0.digest.lexicographicallyPrecedes($1.digest)
    }
    let before = (digest: holding?.digest, stored: stored)
    if let newest = present.first, mayHold(newest) {
      newest.reviewProof()
      holding = newest.terms
      stored.listing = holding?.listing
      stored.rank = newest.rank
    }
    stored.lastRank = lastRank
    stored.rivals = present.filter { $0.isRunning && $0.digest != holding?.digest }
      .prefix(Self.storedRivals).map { QueueRival(digest: $0.digest, rank: $0.rank) }
    return holding?.digest != before.digest || stored != before.stored
  }

  /// Older terms need a steady replica, so the newest terms stay when all replicas leave together.
  private func mayHold(_ candidate: Candidate) -> Bool {
    guard candidate.terms != nil else { return false }
    return candidate.rank >= stored.rank || !candidate.steady.isEmpty && fault != .termsLeftBehind
  }
}
