import Base

@testable import Replication
@testable import Ring

/// One slot on three nodes. The real engines decide, and `RecoveryOracle` judges. The metadata forgets nothing, and a node
/// that is up gets each map before it acts again; `FailoverWorld` has late maps and votes.
struct RecoveryWorld {
  private(set) var nodes: [RecoveryNode]
  private(set) var oracle = RecoveryOracle()
  let isSynced: Bool
  private let plant: RecoveryPlant?
  private var ledger: RingLedger
  /// By node: the owner's present run has brought the replica in sync, and the replica has had every change since.
  private var isInSync = [false, false, false]
  /// By node: the last epoch in which the replica was in sync on this disk.
  private var inSyncEpochs: [UInt64] = [0, 0, 0]
  private var lastRequest: UInt64 = 0

  init(isSynced: Bool, plant: RecoveryPlant?) {
    self.isSynced = isSynced
    self.plant = plant
    let ids = (1...3).map { NodeID($0) }
    var map = RingMap.simple(owner: ids[0], followers: Array(ids[1...]), slots: 1)
    if plant != .baseNotInMap { map.clusterVersion = .elections }
    ledger = RingLedger(current: map)
    nodes = ids.map { RecoveryNode($0, in: map, plant: plant) }
    nodes[0].disk.rows.append(0)
    nodes[0].persist()
    settle()
  }

  private var map: RingMap { ledger.current }
  private var owner: Int { Int(map.owner(of: 0).value) - 1 }
  private var voters: [Int] { nodes.indices.filter { $0 != owner && isUp($0) } }
  private func isUp(_ node: Int) -> Bool { nodes[node].status == .up }

  /// The followers with which the owner can acknowledge.
  var reachable: [Int] { nodes.indices.filter { isInSync[$0] } }

  /// Equal for worlds that have the same future.
  var fingerprint: Int {
    var hasher = Hasher()
    hasher.combine(map)
    hasher.combine(oracle)
    hasher.combine(isInSync)
    hasher.combine(inSyncEpochs)
    for node in nodes { node.hash(into: &hasher) }
    return hasher.finalize()
  }

  // MARK: writes and faults

  /// The owner writes a message, and only these followers get it. It leaves before the owner's sync, so one that is not
  /// acknowledged may outlast a power cut on a follower alone.
  mutating func publish(_ message: Int, to followers: [Int], isAcknowledged: Bool) {
    let owner = owner
    nodes[owner].disk.rows.append(message)
    nodes[owner].disk.position += 1
    oracle.receiveWritten(nodes[owner].disk.rows)
    if isSynced, isAcknowledged { nodes[owner].persist() }
    let position = nodes[owner].disk.position
    for node in nodes.indices { isInSync[node] = followers.contains(node) }
    for node in followers {
      send([.changes([], isOpen: false, position: position)], to: node)
      nodes[node].persist(isSynced: isSynced)
    }
    if isAcknowledged { oracle.receiveReleased(nodes[owner].disk.rows) }
  }

  /// Puts a node in place that has suffered `fate`.
  mutating func replace(_ index: Int, with node: RecoveryNode, after fate: RecoveryFate) {
    nodes[index] = node
    switch fate {
    case .intact: return
    case .crashed, .down: break
    case .powerCut: if !isSynced { oracle.mayHaveForgotten[index] = true }
    case .setBack, .restored, .empty:
      oracle.mayHaveForgotten[index] = true
      inSyncEpochs[index] = 0
    }
    for other in nodes.indices where other == index || index == owner { isInSync[other] = false }
    if index != owner { nodes[owner].recovery.discardAnswers(of: node.id, at: .zero) }
  }

  // MARK: recovery

  /// Recovers as far as the nodes that are up can. `visit` sees the world after each step.
  mutating func settle(visit: (RecoveryWorld) -> Void = { _ in }) {
    var steps = 0
    while oracle.violation == nil, step() {
      visit(self)
      steps += 1
      if steps > 20 { oracle.report(.stuck) }
    }
    // Without their owner, followers go on if both have kept their disks and one has been in sync with it.
    let epochs = voters.map { inSyncEpochs[$0] }
    let canFailOver = epochs.count { $0 > 0 } == 2 && epochs.contains(map.epoch(of: 0))
    if !isInSync.contains(true), isUp(owner) ? !epochs.isEmpty : canFailOver {
      oracle.report(.stuck)
    }
  }

  private mutating func step() -> Bool {
    guard nodes.count(where: { $0.status != .down }) > 1 else { return false }
    if spreadMap() { return true }
    switch nodes[owner].status {
    case .down: return failOver()
    case .doubted: return failOver() || replaceOwnersDisk()
    case .up: return nodes[owner].isHeld ? elect() : catchUp()
    }
  }

  private mutating func spreadMap() -> Bool {
    var hasChanged = false
    for node in nodes.indices where nodes[node].status != .down {
      if nodes[node].disk.map.revision < map.revision {
        let base = nodes[node].disk.rows.base
        nodes[node].receive(map)
        if nodes[node].disk.rows.base > max(base, map.base(of: 0)) { raiseAlarm(owner: owner) }
        if node == owner, !nodes[node].isHeld { oracle.mayHaveForgotten[node] = false }
        hasChanged = true
      }
      if nodes[node].status == .doubted, node != owner { nodes[node].acceptDirectory() }
    }
    return hasChanged
  }

  private mutating func catchUp() -> Bool {
    guard let node = voters.first(where: { !isInSync[$0] }) else { return false }
    nodes[owner].persist()
    let steps: [ReplicaStep] = [
      .claim(0, epoch: map.epoch(of: 0)), .log(0, [], anew: true),
      .inSync(0, position: nodes[owner].disk.position), .mark(0, layout: map.version),
    ]
    guard send(steps, to: node) else {
      ledger.reopen(version: map.version)
      return true
    }
    nodes[node].recovery.forget([0])
    nodes[node].persist()
    isInSync[node] = true
    inSyncEpochs[node] = map.epoch(of: 0)
    inSyncEpochs[owner] = map.epoch(of: 0)
    oracle.mayHaveForgotten[node] = false
    oracle.receiveReleased(nodes[owner].disk.rows)
    return true
  }

  /// Returns whether the follower has taken the owner's rows.
  @discardableResult
  private mutating func send(_ steps: [ReplicaStep], to node: Int) -> Bool {
    let run = nodes[owner].disk.run
    lastRequest += 1
    let request = ReplicaRequest(
      .init(run: run, incarnation: run, number: lastRequest), steps: steps, isSynced: isSynced)
    let view = nodes[node].view
    let sender = map.owner(of: 0)
    var isTaken = false
    _ = nodes[node].follower.serve(request, from: sender, in: view) { job, outcome in
      if case .changes(_, let position, _) = job { outcome.note(0, at: position) }
      isTaken = true
    }
    if isTaken { nodes[node].disk.rows = nodes[owner].disk.rows }
    return isTaken
  }

  // MARK: elections

  /// The owner hears one follower after the other, and acts on its first verdict.
  private mutating func elect() -> Bool {
    let owner = owner
    let map = map
    _ = nodes[owner].recovery.questions(in: map, at: .zero)
    for node in voters {
      var vote = nodes[node].follower.testimony(on: 0, in: nodes[node].view)
      if plant == .ownerAlwaysWins { vote.voter.rank = .none }
      let voter = nodes[node].id
      nodes[owner].recovery.receive([0: vote], from: voter, by: map, at: .zero)
      nodes[owner].disk.highestBase = max(
        nodes[owner].disk.highestBase, nodes[node].disk.highestBase)
      if carryOutVerdict(at: .zero) { return true }
    }
    return plant != .ownerWaitsForAll && carryOutVerdict(at: .zero + .seconds(60))
  }

  private mutating func carryOutVerdict(at now: Instant) -> Bool {
    let owner = owner
    switch nodes[owner].recovery.verdicts(in: map, at: now).first?.key {
    case nil, .needsOperator: return false
    case .reopen: ledger.reopen(version: map.version)
    case .yield(let winner, let isClean): yield(to: Int(winner.value) - 1, isClean: isClean)
    case .rebase(_, _, let isRecorded):
      if !isRecorded { raiseAlarm(owner: owner) }
      nodes[owner].raiseBase(isRecorded: isRecorded)
      fallthrough
    case .serve, .serveIfMapIsCurrent:
      nodes[owner].recovery.forget([0])
      oracle.mayHaveForgotten[owner] = false
    }
    nodes[owner].persist()
    return true
  }

  private mutating func yield(to winner: Int, isClean: Bool) {
    let owner = owner
    let map = map
    nodes[owner].recovery.promise([0], in: map)
    if winner == owner {
      nodes[owner].recovery.receiveCommit(of: [0], by: map)
    } else {
      nodes[winner].follower.promise(0, in: map)
      nodes[winner].recovery.forget([0], keepingDoubts: true)
      nodes[winner].persist()
    }
    ledger.yield(
      [(0, map.epoch(of: 0), nodes[winner].id)], of: nodes[owner].id, version: map.version,
      isClean: isClean, highest: nodes[owner].disk.highestBase)
    judgeCommit(replacing: owner)
  }

  private mutating func failOver() -> Bool {
    let owner = owner
    var ballot = FailoverBallot(owner: nodes[owner].id, in: ledger)
    ballot.isOverdue = plant != .failoverNeedsProof
    for node in voters {
      let votes = nodes[node].follower.votes(on: [0], of: ballot.owner, in: nodes[node].view)
      ballot.receive(votes, from: nodes[node].id)
    }
    if ballot.winners.isEmpty { return false }
    for node in voters {
      nodes[node].follower.promise(0, in: ballot.map)
      nodes[node].recovery.forget([0], keepingDoubts: true)
      nodes[node].persist()
    }
    let highest = nodes[voters[0]].disk.highestBase
    ledger.failOver(by: ballot, highest: highest)
    judgeCommit(replacing: owner)
    return true
  }

  /// `posthouse node replace --allow-loss`, the only step that an operator takes.
  private mutating func replaceOwnersDisk() -> Bool {
    let owner = owner
    var ballot = ForcedBallot(in: map)
    for node in voters {
      let voter = nodes[node].follower.testimony(on: 0, in: nodes[node].view).voter
      ballot.receive(highestBase: nodes[node].disk.highestBase)
      if !voter.isPartial {
        ballot.receive(voter.rank, isEmpty: false, of: 0, from: nodes[node].id)
      }
    }
    ballot.replaceDisk(of: nodes[owner].id, in: &ledger)
    if self.owner == owner { nodes[owner].acceptDirectory() } else { judgeCommit(replacing: owner) }
    return true
  }

  private mutating func judgeCommit(replacing last: Int) {
    if map.lastChange(of: 0) != .cleanElection { raiseAlarm(owner: last) }
    let others = voters.filter { nodes[$0].disk.replica?.state != .partial }
    oracle.receiveElection(
      winner: nodes[owner].disk.rows, others: others.map { nodes[$0].disk.rows })
  }

  private mutating func raiseAlarm(owner: Int) {
    let others = nodes.indices.filter { $0 != owner }
    let mayBeAlone = others.allSatisfy { inSyncEpochs[$0] != nodes[$0].disk.map.epoch(of: 0) }
    oracle.receiveAlarm(owner: owner, mayBeAlone: mayBeAlone) { [nodes] in nodes[$0].status == .up }
  }
}
