import ClusterMessages
import DataPlane
import ManagedTls
package import NodeCore
import PeerRpc
import SlotStore

/// Nobody bootstraps a cluster that is there already. A node without a map and without seeds may be one whose disk is empty,
/// the one that hosted the metadata even: then others call it, as they know it, and it gets from them what it had.
package final class Bootstrap: ClusterPart, @unchecked Sendable {
  /// Bootstraps when it fires: nobody has called with a map until then.
  private var timer = TimerID.none
  /// Other nodes are being asked for their map and nodes.
  private(set) var isLearning = false

  /// The node has bootstrapped a cluster, or knows whom to ask for one. May be called again.
  var onResolved: () -> Void = {}

  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let maps: MapReceiver
  private unowned let keepers: KeeperHost
  private unowned let proof: DirectoryProver

  init(
    _ local: LocalNode, metadata: MetadataState, roster: Roster, maps: MapReceiver,
    keepers: KeeperHost, proof: DirectoryProver
  ) {
    self.metadata = metadata
    self.roster = roster
    self.maps = maps
    self.keepers = keepers
    self.proof = proof
    super.init(local)
  }

  /// Waits for a word of others before it bootstraps a cluster.
  func waitToBootstrap() {
    if roster.host != .none { return onResolved() }
    if settings.foundAfter.nanoseconds > 0 {
      node.log.info(
        "no map and no seeds: waiting for nodes that know this one before bootstrapping a cluster",
        ["wait": .of("\(Double(settings.foundAfter.nanoseconds) / 1e9) s")])
    }
    timer = loop.schedule(after: settings.foundAfter) { [unowned self] in
      if isSealed || maps.newest.version > 0 || metadata.keeper != nil || roster.host != .none {
        return
      }
      // An answer is on its way.
      if isLearning { return waitToBootstrap() }
      found { [self] fault in
        if let fault { node.log.error("cannot bootstrap the cluster", ["why": .of(fault)]) }
        onResolved()
      }
    }
  }

  /// A node that has a map called. Without one here, or with one of another founding, what it knows is asked for.
  func hearOfCluster(_ id: NodeID, at address: String, revision: UInt64, founding other: UInt64) {
    if revision == 0 || id == own || isLearning || status.stage != .open { return }
    let isLost = maps.newest.version == 0 && metadata.keeper == nil
    // A node that does not host the metadata leaves this to the host.
    let isOther =
      metadata.keeper != nil && other != 0 && roster.founding != 0 && other != roster.founding
    // A host of the metadata that is behind the others has an old disk.
    let isBehind =
      metadata.isHostedHere && !isOther
      && revision > metadata.keeper?.now.ledger.current.revision ?? 0
    guard isLost || isOther || isBehind, let place = HostPort(address) else { return }
    isLearning = true
    calls.setAddress(id, place)
    proof.learn(from: [id]) { [self] state in
      isLearning = false
      guard let state, !isSealed, let map = try? state.ringMap() else { return }
      // Two clusters: this node keeps to its own, unless the other one's map has it too.
      if isOther, map.node(own).map({ $0.state == .gone }) ?? true { return }
      maps.adopt(state.etcd)
      if metadata.hasMoved, !isOther { return }
      var known = state
      // With etcd any node lets this one in.
      if state.etcd != nil { known.host = id.value }
      take(over: known, map)
    }
  }

  private func take(over state: ClusterState, _ map: RingMap) {
    loop.cancel(timer)
    let isOther = metadata.keeper != nil && state.founding != 0 && state.founding != roster.founding
    if isOther {
      // The others would take all that this node's revocation log lacks for withdrawn.
      node.loops[0].post { [self] in local.accounts?.closeLog() }
      // Tenants and messages of the cluster here must not appear in the other one.
      guard (try? rows.isUnused()) == true else {
        let caller = state.relays.first { NodeID($0.nodeID) != own && !$0.forgotten }
        var apart = DirectoryHold(doubt: .unspecified, by: caller?.name ?? "another node")
        apart.isApart = true
        apart.isKnownThere = true
        return proof.hold(apart)
      }
      // Slots that this node served as a cluster of its own may be others' by the map that they
      // have. They say so in a moment.
      proof.hold(DirectoryHold(doubt: .other, by: name))
    }
    if metadata.backend.lastingHost(NodeID(state.host)) == own {
      return takeBackMetadata(state, isOther: isOther)
    }
    if metadata.keeper != nil {
      let why =
        "node \(name) bootstrapped a cluster while it is one of another: start it anew, and it joins that"
      node.readiness.setHeld(
        Readiness.Held(why: why, forCallers: why, advice: "systemctl restart posthoused"))
      gate.withhold(why: why)
      node.log.error(why)
      do throws(Fault) {
        try rows.leaveAtNextStart()
      } catch {
        node.log.error("cannot persist the order to leave the cluster", ["why": .of(error)])
      }
      return
    }
    join(state)
    onResolved()
  }

  /// Another node hosts the metadata; from it the rest comes.
  private func join(_ state: ClusterState) {
    roster.recall(state, withOwn: false)
    roster.updatePeers()
  }

  // MARK: the host of the metadata

  /// This node hosts the metadata, say others, and its disk has none, or an older one: it goes on with the newest that
  /// anybody has. `isOther`: the node has bootstrapped a cluster of its own meanwhile.
  private func takeBackMetadata(_ first: ClusterState, isOther: Bool) {
    for relay in first.relays where NodeID(relay.nodeID) != own && !relay.forgotten {
      guard let place = HostPort(relay.address) else { continue }
      calls.setAddress(NodeID(relay.nodeID), place)
    }
    let others = first.relays.filter { !$0.forgotten }.map { NodeID($0.nodeID) }
      .filter { $0 != own }
    isLearning = true
    proof.learn(from: others) { [self] found in
      takeKeysBack(from: others, replacing: isOther) { [self] isTaken in
        isLearning = false
        // The host hands its keys to all nodes, so it must have theirs first. Their next call brings another try.
        if isSealed || (isOther && !isTaken) { return }
        inherit(ClusterState.merged([first] + (found.map { [$0] } ?? [])) ?? first)
      }
    }
  }

  private func inherit(_ state: ClusterState) {
    maps.adopt(state.etcd)
    // The metadata has moved on; the next node that calls lets this one in.
    if metadata.hasMoved || state.etcd != nil { return }
    node.log.warn(
      "this node has lost the metadata that it hosts: recovering it from the other nodes",
      ["nodes": .of(state.relays.count)])
    roster.setHost(own)
    if let keeper = metadata.keeper {
      keeper.change({ draft throws(Fault) in try draft.take(state) }) { [node] result in
        if case .failure(let fault) = result {
          node.log.error("cannot recover the metadata from the other nodes", ["why": .of(fault)])
        }
      }
      return
    }
    keepers.takeUpMetadata(state) { [self] in onResolved() }
  }

  /// Whether others have a newer map than the disk of the metadata's host; `done` with all they have.
  func lookForNewerMap(_ answers: [ProofAnswer], _ done: @escaping (ClusterState?) -> Void) {
    let newer = answers.filter { answer in
      guard let response = answer.response, answer.node != own, answer.node != nil else {
        return false
      }
      let other = response.state?.founding ?? 0
      let isSame = other == 0 || roster.founding == 0 || other == roster.founding
      return isSame && NodeID(response.state?.host ?? 0) == own
        && response.revision > maps.newest.revision
    }.compactMap(\.node)
    if newer.isEmpty { return done(nil) }
    proof.learn(from: newer, done)
  }

  /// The signing keys are the host's, and the others have copies of them.
  private func takeKeysBack(
    from others: [NodeID], replacing: Bool, _ done: @escaping @Sendable (_ isTaken: Bool) -> Void
  ) {
    guard let tokens = local.accounts else { return done(true) }
    let loop = loop
    node.loops[0].post {
      tokens.takeKeysBack(from: others, replacing: replacing) { isTaken in
        loop.post { done(isTaken) }
      }
    }
  }

  // MARK: two clusters

  /// Whether a caller is certainly no node of the cluster here. Only a node that admits all others itself can know that.
  package func isStranger(_ id: NodeID) -> Bool {
    maps.newest.version > 0 && (metadata.isHostedHere || roster.relays.count == 1)
      && roster.relays[id] == nil
      && maps.newest.node(id) == nil
  }

  /// Forgets the cluster that this node bootstrapped, and its signing keys.
  private func dropOwnCluster() throws(Fault) {
    // A node that takes itself for the host would make the fresh keys a cluster's again.
    standing.change { $0.host = .none }
    try plane.dropSigningKeys()
    local.accounts?.hasKeys.value = false
    try rows.dropCluster()
  }

  /// The node hosts a cluster of its own, and its seeds are of another one.
  func isApart(_ answers: [ProofAnswer]) -> ProofAnswer? {
    let backend = metadata.backend
    guard backend.ownsCluster(isHost: roster.host == own, nodeCount: roster.relays.count),
      maps.newest.version > 0
    else {
      return nil
    }
    return answers.first { answer in
      guard answer.place != nil, answer.node != own, let response = answer.response,
        response.revision > 0, let other = response.state
      else { return false }
      return backend.isForeign(other, own: own, founding: roster.founding)
    }
  }

  /// A cluster of one node in which nothing was ever stored is given up for that of the seeds. False: there is something.
  func giveUpOwnCluster() -> Bool {
    guard maps.newest.nodes.count == 1, (try? rows.isUnused()) == true else { return false }
    do throws(Fault) {
      try dropOwnCluster()
    } catch {
      node.log.error("cannot leave the cluster that this node bootstrapped", ["why": .of(error)])
      return false
    }
    node.log.info("the cluster that this node bootstrapped is empty: it joins that of its seeds")
    maps.reset(to: RingMap(slotBits: maps.newest.slotBits))
    metadata.record = nil
    roster.reset()
    return true
  }

  /// Two clusters of one name: this one has been used.
  func holdApart(_ answer: ProofAnswer) {
    let other = answer.response?.relay?.name ?? answer.place?.description ?? "another node"
    proof.hold(DirectoryHold(doubt: .unspecified, by: other, isApart: true))
  }

  /// Becomes the host of the metadata with the first map, of this node alone.
  package func found(_ done: @escaping (Fault?) -> Void) {
    // Only a cluster that exists can have admitted a second key.
    if let keys = local.keyRoster?.roster, keys.members.count > 1 {
      return done(
        Fault(
          .conflict, "cluster \(keys.cluster) already exists: \(name) waits for its other nodes"))
    }
    node.log.info("bootstrapping a cluster", ["cluster": .of(local.clusterName)])
    loop.cancel(timer)
    status.noteBootstrap()
    roster.setHost(own)
    roster.persistState()
    keepers.takeUpMetadata(nil) { done(nil) }
  }
}
