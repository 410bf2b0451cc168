public import Base
public import Ring

/// A node's answer on one slot to an owner that has started.
public struct ReplicaTestimony: Equatable, Sendable {
  /// The owner sets `isMarked` by `layout`.
  public var voter: SlotElection.Voter
  /// The last map version in which the node knows its in-sync mark of the slot's present epoch to hold; 0: there is no mark.
  /// `.max`: a replica in sync on version 0.2.0, which names no mark.
  public var layout: UInt64

  public init(_ voter: SlotElection.Voter, layout: UInt64 = 0) {
    self.voter = voter
    self.layout = layout
  }
}

/// Collects the votes for the `SlotElection` that each slot of a node needs after its start. Until then the slot is *held*: it
/// commits nothing, and is not replicated or moved.
///
/// An owner that wins cleanly changes no map, and its new run outranks all earlier ones. Any other result takes one write of
/// the map, and so waits for the metadata store, also in a region that is cut off from it.
///
/// Without a quorum, or beside a node of version 0.2.0, an owner that wins uncleanly raises its base without the map. A later
/// election that hears no node which knows that base can choose it again.
public struct OwnerRecovery: Sendable {
  public enum Verdict: Hashable, Sendable {
    /// This node has won cleanly.
    case serve
    /// This node has won cleanly with a disk that is known to be old. Its map may name the wrong followers, so the metadata
    /// must confirm that map first.
    case serveIfMapIsCurrent
    /// This node has won uncleanly with a disk of this trust: the slot needs a new base first.
    /// `isRecorded`: the map names that base.
    case rebase(ReplicaTrust, isRollback: Bool, isRecorded: Bool)
    /// `promise` the slot, and record the winner in the map. That is this node only after an unclean election, and
    /// `receiveCommit` follows then.
    case yield(to: NodeID, isClean: Bool)
    /// This node has won a slot that it has promised: the map needs its next version first.
    case reopen
    case needsOperator
  }

  /// The votes on one slot, all from one epoch.
  private struct Poll {
    let epoch: UInt64
    var askedAt: Instant
    /// The time of the first of `answers`.
    var answeredAt: Instant?
    var answers: [NodeID: ReplicaTestimony] = [:]
  }

  public let own: NodeID
  public private(set) var disk: DiskRecord
  /// A restored node has not heard the newest map and the highest base yet, so it elects nothing.
  public var awaitsWitness = false
  private let waitsForQuorum: Bool
  /// False: this node's slots have no replicas, whatever the map says (`cluster.copies`).
  private let replicates: Bool
  /// The run began with a stored map, which may lack slots that this node has owned.
  private var mayHaveOldMap: Bool
  private var polls: [UInt16: Poll] = [:]
  private var history = FollowerHistory()
  /// The epoch that each unclean election has begun which this run has won and recorded in the map.
  private var won: [UInt16: UInt64] = [:]
  private var orders: [UInt16: SlotElection.Order] = [:]

  public init(own: NodeID, disk: DiskRecord, waitsForQuorum: Bool = true, replicates: Bool = true) {
    self.own = own
    self.disk = disk
    mayHaveOldMap = !disk.ranks.isEmpty
    self.waitsForQuorum = waitsForQuorum
    self.replicates = replicates
  }

  /// The slots that this node owns and that wait for their election, ascending.
  public func held(in map: RingMap) -> [UInt16] {
    disk.ranks.keys.filter { Int($0) < map.slotCount && map.owner(of: $0) == own }.sorted()
  }

  /// Whether the slot's own election will find any loss, so that the cause in the map raises no base: that cause may be older
  /// than the fault of this disk. An unproven owner without a quorum can win cleanly by itself.
  public func awaitsVerdict(on slot: UInt16, in map: RingMap) -> Bool {
    let hasQuorum = waitsForQuorum && replicates && map.followerSlice(of: slot).count > 1
    return disk.ranks[slot] != nil && disk.trust(in: slot) <= (hasQuorum ? .unproven : .replaced)
  }

  /// Takes a map before it is persisted, also while this node holds no elections yet.
  /// - Returns: whether `disk` has changed. The host persists it before the map.
  @discardableResult
  public mutating func prepare(for map: RingMap, since before: RingMap) -> Bool {
    history.receive(before)
    guard before.version > 0, before.slotBits == map.slotBits else { return false }
    let addsSlots: Bool = mayHaveOldMap && map.slotCount > before.slotCount
    if addsSlots { disk.addSlots(of: map, since: before) }
    // An operator who removes the followers has not proved the disk.
    let deserted = held(in: map).filter {
      disk.trust(in: $0) == .unproven
        && map.followerSlice(of: $0).count < min(before.followerSlice(of: $0).count, 2)
    }
    for slot in deserted { disk.lowerTrust(in: slot, to: .replaced) }
    return addsSlots || !deserted.isEmpty
  }

  /// Takes note that the map has long been current, so the slots that later maps add are new. The host forgets `map.nextSlot`.
  public mutating func confirmMap() { mayHaveOldMap = false }

  // MARK: votes

  /// Returns the slots to ask each node about.
  public mutating func questions(in map: RingMap, at now: Instant) -> [NodeID: [UInt16]] {
    history.receive(map)
    var open: [NodeID: [UInt16]] = [:]
    for slot in held(in: map) {
      if polls[slot]?.epoch != map.epoch(of: slot) {
        polls[slot] = Poll(epoch: map.epoch(of: slot), askedAt: now)
      }
      for node in electorate(of: slot, in: map)
      where polls[slot]!.answers[node] == nil || mayLackMap(node, on: slot, in: map) {
        open[node, default: []].append(slot)
      }
    }
    return open
  }

  /// Whether a trustworthy follower has shown the mark of an earlier version, which it may confirm once it has `map`.
  private func mayLackMap(_ node: NodeID, on slot: UInt16, in map: RingMap) -> Bool {
    guard let answer = polls[slot]?.answers[node] else { return false }
    return answer.voter.trust.isTrustworthy && answer.layout > 0 && answer.layout < map.version
      && !history.holds(answer.layout, of: slot, in: map)
  }

  /// Takes a node's answers to questions that were asked by `map`.
  /// - Returns: whether `disk` has changed. A contradiction must stand even if its witness is lost.
  @discardableResult
  public mutating func receive(
    _ some: [UInt16: ReplicaTestimony], from node: NodeID, by map: RingMap, at now: Instant
  ) -> Bool {
    var isSetBack = false
    for (slot, testimony) in some {
      guard let rank = disk.ranks[slot], polls[slot]?.epoch == map.epoch(of: slot) else { continue }
      polls[slot]!.answers[node] = testimony
      if polls[slot]!.answeredAt == nil { polls[slot]!.answeredAt = now }
      // Only this node writes in the present epoch.
      let other = testimony.voter.rank
      guard other.epoch == map.epoch(of: slot), other.incarnation != 0 else { continue }
      let trust = disk.trust(in: slot)
      if trust.witnessed(own: rank, other: other) < trust { isSetBack = true }
    }
    if isSetBack { for slot in disk.ranks.keys { disk.lowerTrust(in: slot, to: .unproven) } }
    if isSetBack, mayHaveOldMap { disk.lowerTrust(in: map.nextSlot, to: .unproven) }
    return isSetBack
  }

  /// Asks a node again, and gives it time to answer: it may run on another disk.
  public mutating func discardAnswers(of node: NodeID, at now: Instant) {
    for (slot, poll) in polls {
      var next = poll
      next.askedAt = now
      next.answers[node] = nil
      next.answeredAt = next.answers.isEmpty ? nil : now
      if poll.answers[node] != nil { polls[slot] = next }
    }
  }

  /// Takes an operator's decision. It lasts for this run.
  public mutating func receive(_ order: SlotElection.Order, for slots: [UInt16]) {
    for slot in slots { orders[slot] = order }
  }

  /// Slots may have moved between the backups of two nodes, so any node may have the best replica of a restored slot.
  private func electorate(of slot: UInt16, in map: RingMap) -> [NodeID] {
    let followers = replicates ? Array(map.followerSlice(of: slot)) : []
    guard replicates, map.replicas > 1, disk.trust(in: slot) == .restored else { return followers }
    return map.nodes.filter { $0.id != own && $0.state != .gone }.map(\.id)
  }

  /// Returns the election of a held slot as it stands; nil: `questions` has not seen the slot in this epoch.
  public func election(of slot: UInt16, in map: RingMap, at now: Instant) -> SlotElection? {
    guard let poll = polls[slot], poll.epoch == map.epoch(of: slot), let rank = disk.ranks[slot]
    else { return nil }
    let asked = electorate(of: slot, in: map)
    let followers = asked.filter(map.followerSlice(of: slot).contains)
    let trust = disk.trust(in: slot)
    // A mark without a version says nothing about a follower that was added since.
    let areAllMarked = followers.allSatisfy { poll.answers[$0]?.layout != 0 }
    var voters = [own: SlotElection.Voter(rank: rank, trust: trust)]
    for (node, answer) in poll.answers where asked.contains(node) {
      var voter = answer.voter
      voter.isMarked =
        answer.layout == .max ? areAllMarked : history.holds(answer.layout, of: slot, in: map)
      if let overwritten = disk.forked[slot] {
        voter.isMarked = false
        voter.takesOver = false
        if overwritten.contains(node) { voter.rank = .none }
      }
      voters[node] = voter
    }
    var election = SlotElection(owner: own, followers: followers, voters: voters)
    election.bystanders = asked.filter { !followers.contains($0) }
    election.waitsForQuorum = waitsForQuorum
    let since = election.hasQuorum ? poll.answeredAt ?? now : poll.askedAt
    election.isOverdue = now - since >= Self.timeout(trust, hasQuorum: election.hasQuorum)
    // An order answers the question that the operator was asked, and cuts no wait short.
    if let order = orders[slot], election.outcome == .needsOperator { election.order = order }
    return election
  }

  private static func timeout(_ trust: ReplicaTrust, hasQuorum: Bool) -> Interval {
    if trust == .restored { return .seconds(Limits.restoreCompareSeconds) }
    let isBrief = !hasQuorum && trust.isTrustworthy
    return .milliseconds(isBrief ? Limits.recoveryAloneMilliseconds : Limits.recoveryMilliseconds)
  }

  // MARK: verdicts

  /// Returns the slots that wait for no more votes, by verdict. A verdict is repeated until `forget` or a map ends it.
  public func verdicts(in map: RingMap, at now: Instant) -> [Verdict: [UInt16]] {
    var found: [Verdict: [UInt16]] = [:]
    for slot in awaitsWitness ? [] : held(in: map) {
      guard let election = election(of: slot, in: map, at: now) else { continue }
      if let verdict = verdict(of: election, on: slot, in: map) {
        found[verdict, default: []].append(slot)
      }
    }
    return found
  }

  private func verdict(of election: SlotElection, on slot: UInt16, in map: RingMap) -> Verdict? {
    let isPromised = disk.promisedVersion == map.version && disk.promised.contains(slot)
    func yield(to winners: [NodeID], isClean: Bool) -> Verdict {
      let following = winners.filter(election.followers.contains)
      let equals = following.isEmpty ? winners : following
      return .yield(to: equals[Int(slot) % equals.count], isClean: isClean)
    }
    let rebase = Verdict.rebase(
      disk.trust(in: slot), isRollback: orders[slot] == .rollBack,
      isRecorded: won[slot] == map.epoch(of: slot))
    if let epoch = won[slot], map.epoch(of: slot) <= epoch {
      return map.epoch(of: slot) == epoch ? rebase : nil
    }
    switch election.outcome {
    case .wait: return nil
    case .needsOperator: return .needsOperator
    case .clean([own]) where isPromised: return .reopen
    case .clean([own]): return disk.trust(in: slot) <= .replaced ? .serveIfMapIsCurrent : .serve
    case .unclean
    where election.hasQuorum && !election.isOverdue && election.order == nil
      && election.followers.contains(where: { mayLackMap($0, on: slot, in: map) }):
      return nil
    // Slots without a quorum do not wait for the metadata, and version 0.2.0 records no base there.
    case .unclean([own]) where !election.hasQuorum || map.clusterVersion < .elections:
      return isPromised ? .reopen : rebase
    case .clean(let winners): return yield(to: winners, isClean: true)
    case .unclean(let winners): return yield(to: winners, isClean: false)
    }
  }

  /// Promises not to serve these slots in this version of the map. The host syncs `disk` before it asks to change the map.
  /// - Returns: whether the promise is new.
  @discardableResult
  public mutating func promise(_ slots: [UInt16], in map: RingMap) -> Bool {
    if disk.promisedVersion != map.version { disk.promised = [] }
    disk.promisedVersion = map.version
    defer { disk.promised.formUnion(slots) }
    return !disk.promised.isSuperset(of: slots)
  }

  /// Takes note that the metadata has recorded the unclean elections which this node has won by `map`. A newer map alone would
  /// not tell them from those of a run that this disk has forgotten.
  public mutating func receiveCommit(of slots: [UInt16], by map: RingMap) {
    let increment = OwnerChange.uncleanElection(base: 0).epochIncrement
    for slot in slots { won[slot] = map.epoch(of: slot) + increment }
  }

  // MARK: the disk

  /// Ends the recovery of slots: this node has won them, or has got their rows from their owner. `keepingDoubts`: it has only
  /// voted on them, in an election that takes the place of its own.
  /// - Returns: whether `disk` has changed.
  @discardableResult
  public mutating func forget(_ slots: some Sequence<UInt16>, keepingDoubts: Bool = false) -> Bool {
    var hasChanged = false
    for slot in slots {
      polls[slot] = nil
      won[slot] = nil
      orders[slot] = nil
      if disk.forget(slot, keepingDoubt: keepingDoubts) { hasChanged = true }
    }
    return hasChanged
  }

  /// The doubted slots that this node has won in another node's election.
  public func inherited(in map: RingMap) -> [UInt16] {
    disk.doubts.keys.filter {
      Int($0) < map.slotCount && map.owner(of: $0) == own && disk.ranks[$0] == nil
    }
  }

  /// Takes note that this disk has taken the place of a lost one. A followed slot may be this node's by a commit in flight.
  public mutating func receiveReplacedDisk(in map: RingMap) {
    for slot in 0..<UInt16(clamping: map.slotCount)
    where map.owner(of: slot) == own || map.followerSlice(of: slot).contains(own) {
      disk.ranks[slot] = disk.ranks[slot] ?? ReplicaRank.none
      disk.lowerTrust(in: slot, to: .replaced)
    }
  }
}

extension RingLedger {
  /// Gives slots to the winners of their owner's elections, if all promises still bind. `version`: that of the promises; nil from
  /// version 0.2.0, which gives none. `highest`: the highest base that the voters know.
  /// - Returns: false, and changes nothing, if the map has changed since.
  @discardableResult
  public mutating func yield(
    _ slots: [(slot: UInt16, epoch: UInt64, winner: NodeID)], of owner: NodeID, version: UInt64?,
    isClean: Bool, highest: UInt64
  ) -> Bool {
    guard version ?? current.version == current.version else { return false }
    var successors: [UInt16: NodeID] = [:]
    for (slot, epoch, winner) in slots {
      guard Int(slot) < current.slotCount, current.owner(of: slot) == owner,
        current.epoch(of: slot) == epoch, current.node(winner)?.state ?? .gone != .gone
      else { return false }
      successors[slot] = winner
    }
    transfer(successors, cause: isClean ? .cleanElection : current.uncleanElection(above: highest))
    return true
  }
}

extension Limits {
  /// Milliseconds for which an election waits for further voters before it does without them. Less than `publishHoldSeconds`, so
  /// that the publishes which have waited succeed.
  public static let recoveryMilliseconds: Int64 = 5_000
  /// Milliseconds for which a trustworthy owner waits for followers that its acknowledgements do not rest on.
  public static let recoveryAloneMilliseconds: Int64 = 250
  /// Seconds in touch with the metadata after which a node takes its map for current: it owns no further slot from an earlier
  /// run.
  public static let recoverySeconds = 30
}
