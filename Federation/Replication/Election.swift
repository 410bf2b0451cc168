public import Base
public import Ring

/// A node's part in failovers: it leads rounds for silent owners and for owners that ask, and decides when it votes.
///
/// A failover is a poll that binds nobody, a read of the metadata, the followers' promises, and one change of the map. So no
/// follower turns from its owner unless the failover is about to succeed. Several nodes may lead at once.
public struct Election: Sendable {
  /// The metadata as a leader has read it.
  public struct Metadata: Sendable {
    public var ledger: RingLedger
    /// Each node's count of accepted losses.
    public var losses: [NodeID: UInt64]
    public init(ledger: RingLedger, losses: [NodeID: UInt64]) {
      self.ledger = ledger
      self.losses = losses
    }
  }

  public enum Cause: Equatable, Sendable {
    case silence
    /// The owner asks which slots could fail over.
    case poll
    /// The owner asks for the failover.
    case request
  }

  /// A failover whose promises are given.
  public struct Decision: Sendable {
    var ballot: FailoverBallot
    var losses: [NodeID: UInt64]

    /// Changes the map, and returns the number of slots that fail over. A voter that has got a new disk since the metadata was
    /// read no longer knows its promise. `highest`: the highest base that the leader knows.
    public func apply(to metadata: inout Metadata, highest: UInt64 = 0) -> Int {
      ballot.voters.allSatisfy { metadata.losses[$0] == losses[$0] }
        ? metadata.ledger.failOver(by: ballot, highest: highest) : 0
    }
  }

  public enum Outcome: Sendable {
    case polled(FailoverBallot)
    /// `missedVoter`: a follower has not voted, so another round may decide more slots.
    case failedOver(count: Int, missedVoter: Bool = false)
    case failed(Fault)
  }

  public enum Effect: Sendable {
    /// Read the metadata anew: `receiveMetadata`.
    case read(round: UInt64)
    /// Ask each of the ballot's voters: `receiveVotes`, also for one that does not answer.
    case ask(round: UInt64, FailoverBallot, promises: Bool, isPlanned: Bool)
    /// Apply the decision to the metadata in one transaction: `receiveCommit`.
    case commit(round: UInt64, Decision)
    case end(round: UInt64, owner: NodeID, Outcome)
  }

  private struct Round {
    enum Phase { case polling, reading, promising, committing }
    let owner: NodeID
    let cause: Cause
    var phase: Phase
    var slots: Set<UInt16>
    /// Set in all phases but `reading`.
    var ballot: FailoverBallot?
    var losses: [NodeID: UInt64] = [:]
    var unanswered = 0
    var missedVoter = false
    var hasWinners = false
    /// The time from which a poll for a silent owner no longer waits for every voter.
    var closesAt = Instant.distantFuture
  }

  public var effects: [Effect] = []
  public var watch: OwnerWatch
  /// The silence after which an owner's slots fail over; 0: they never do.
  private var timeout: Interval { watch.timeout }
  /// The longest time that a change of the metadata takes.
  private let commitTimeout: Interval
  /// At most one round for the silence of each owner.
  private var rounds: [UInt64: Round] = [:]
  private var lastRound: UInt64 = 0
  /// The time of the last promise; nil: none binds. Promises of an earlier run may.
  private var promisedAt: Instant? = .zero
  /// The time of each owner's last switchover that this node took part in.
  private var plannedAt: [NodeID: Instant] = [:]

  public init(own: NodeID, timeout: Interval, commitTimeout: Interval) {
    self.commitTimeout = commitTimeout
    watch = OwnerWatch(own: own, timeout: timeout)
  }

  // MARK: the leader

  /// Begins a round for each owner that is silent. `metadata`: the last known state, if this node can lead that owner's failover.
  public mutating func receiveTick(at now: Instant, metadata: (NodeID) -> Metadata?) {
    closePolls(at: now)
    for owner in watch.receiveTick(at: now) {
      if rounds.values.contains(where: { $0.owner == owner && $0.cause == .silence }) { continue }
      guard let known = metadata(owner) else {
        watch.receiveTried(owner, at: now)
        continue
      }
      lastRound += 1
      // Each poll waits about as long as all earlier ones together, so a voter that is only slow is heard in the end.
      let wait = max(Interval(nanoseconds: timeout.nanoseconds / 8), watch.overdue(owner, at: now))
      rounds[lastRound] = Round(
        owner: owner, cause: .silence, phase: .polling, slots: [], closesAt: now + wait)
      ask(lastRound, FailoverBallot(owner: owner, in: known.ledger), .polling, at: now)
    }
  }

  /// Counts the polls that have waited long enough, and that have decided some slots or must be repeated anyway. Voters that were
  /// lost with the owner, as in the loss of a region, would otherwise delay all its slots by the timeout of their calls.
  private mutating func closePolls(at now: Instant) {
    let due = rounds.filter { _, round in
      round.phase == .polling && round.closesAt <= now && (round.hasWinners || round.missedVoter)
    }
    for id in due.keys.sorted() { count(id, at: now) }
  }

  /// Begins the round that an owner asks for, and returns its number.
  public mutating func begin(_ cause: Cause, of slots: Set<UInt16>, owner: NodeID) -> UInt64 {
    invariant(cause != .silence, "rounds for silent owners begin with a tick")
    lastRound += 1
    rounds[lastRound] = Round(owner: owner, cause: cause, phase: .reading, slots: slots)
    effects.append(.read(round: lastRound))
    return lastRound
  }

  public mutating func receiveMetadata(
    _ result: Result<Metadata, Fault>, round id: UInt64, at now: Instant
  ) {
    guard let round = rounds[id], round.phase == .reading else {
      invariantFailure("round \(id) does not read")
    }
    switch result {
    case .failure(let fault): end(id, .failed(fault), at: now)
    case .success where round.cause == .silence && !watch.isSilent(round.owner, at: now):
      end(id, .failedOver(count: 0), at: now)
    case .success(let metadata):
      if round.cause == .request { notePlanned(round.owner, at: now) }
      rounds[id]!.losses = metadata.losses
      let ballot = FailoverBallot(owner: round.owner, among: round.slots, in: metadata.ledger)
      ask(id, ballot, round.cause == .poll ? .polling : .promising, at: now)
    }
  }

  private mutating func ask(
    _ id: UInt64, _ ballot: FailoverBallot, _ phase: Round.Phase, at now: Instant
  ) {
    rounds[id]!.phase = phase
    rounds[id]!.ballot = ballot
    rounds[id]!.ballot!.isOverdue =
      rounds[id]!.cause == .silence
      && watch.overdue(ballot.owner, at: now) >= .milliseconds(Limits.recoveryMilliseconds)
    rounds[id]!.unanswered = ballot.voters.count
    if rounds[id]!.unanswered == 0 { return count(id, at: now) }
    effects.append(
      .ask(
        round: id, ballot, promises: phase == .promising, isPlanned: rounds[id]!.cause != .silence))
  }

  /// Takes a voter's answer; no votes: it is silent, or abstains. Answers to a poll that come after its count never pass for
  /// promises. `roundTrip`: from the voter to the owner's region.
  public mutating func receiveVotes(
    _ votes: [FailoverVote], arePromises: Bool, from voter: NodeID, lacksSpace: Bool,
    roundTrip: Interval? = nil, round id: UInt64, at now: Instant
  ) {
    guard rounds[id]?.phase == (arePromises ? .promising : .polling) else { return }
    rounds[id]!.ballot!.receive(votes, from: voter)
    if votes.isEmpty { rounds[id]!.missedVoter = true }
    if lacksSpace { rounds[id]!.ballot!.lackingSpace.insert(voter) }
    if let roundTrip { rounds[id]!.ballot!.receive(roundTrip: roundTrip, from: voter) }
    rounds[id]!.unanswered -= 1
    let ballot = rounds[id]!.ballot!
    rounds[id]!.hasWinners = ballot.hasWinners
    if rounds[id]!.unanswered == 0 || ballot.slots.allSatisfy(ballot.isClean) {
      count(id, at: now)
    }
  }

  private mutating func count(_ id: UInt64, at now: Instant) {
    let round = rounds[id]!
    let ballot = rounds[id]!.ballot!
    if round.phase == .promising {
      rounds[id]!.phase = .committing
      return effects.append(.commit(round: id, Decision(ballot: ballot, losses: round.losses)))
    }
    if round.cause == .poll { return end(id, .polled(ballot), at: now) }
    let slots = Set(ballot.winners.keys)
    if slots.isEmpty {
      return end(id, .failed(Fault(.unavailable, "too few followers vote")), at: now)
    }
    rounds[id] = Round(owner: round.owner, cause: round.cause, phase: .reading, slots: slots)
    effects.append(.read(round: id))
  }

  /// `result`: the number of slots that have failed over.
  public mutating func receiveCommit(
    _ result: Result<Int, Fault>, round id: UInt64, at now: Instant
  ) {
    invariant(rounds[id]?.phase == .committing, "round \(id) does not commit")
    switch result {
    case .success(let count):
      end(id, .failedOver(count: count, missedVoter: rounds[id]!.missedVoter), at: now)
    case .failure(let fault): end(id, .failed(fault), at: now)
    }
  }

  private mutating func end(_ id: UInt64, _ outcome: Outcome, at now: Instant) {
    let round = rounds.removeValue(forKey: id)!
    if round.cause == .silence { watch.receiveTried(round.owner, at: now) }
    effects.append(.end(round: id, owner: round.owner, outcome))
  }

  // MARK: the voter

  /// Whether this node answers a request for votes. Slots gain nothing by leaving one node that stops for another.
  /// `isOrdered`: an operator has given the owner up.
  public func agrees(
    on owner: NodeID, promises: Bool, isPlanned: Bool, isOrdered: Bool = false, isStopping: Bool,
    at now: Instant
  ) -> Bool {
    if isOrdered { return true }
    guard timeout.nanoseconds > 0 else { return false }
    return isPlanned ? !isStopping : promises || watch.confirmsSilence(of: owner, at: now)
  }

  public mutating func notePromise(to owner: NodeID, isPlanned: Bool, at now: Instant) {
    promisedAt = now
    plannedAt[owner] = isPlanned ? now : nil
  }

  public mutating func notePlanned(_ owner: NodeID, at now: Instant) { plannedAt[owner] = now }

  /// Whether slots that the owner loses at this time leave at its own request.
  public func isPlanned(_ owner: NodeID, at now: Instant) -> Bool {
    plannedAt[owner].map { now < $0 + timeout + commitTimeout } ?? false
  }

  /// Whether to end the promises by a new version of the map: their failover has not come, and their owner is back.
  /// `promised`: the owners to whom promises bind this node.
  public mutating func shouldReopen(at now: Instant, promised: () -> Set<NodeID>) -> Bool {
    let wait: Interval = .milliseconds(Limits.failoverPromiseMilliseconds * watch.slowdown)
    guard let since = promisedAt, now - since >= wait else { return false }
    let owners = promised()
    // The owner of a switchover speaks throughout, so its commit gets all the time that the owner waits for it.
    if now - since < timeout, owners.contains(where: { isPlanned($0, at: now) }) { return false }
    promisedAt = owners.isEmpty ? nil : now
    return owners.contains { watch.isHeard($0, after: since) }
  }
}
