import BaseCrypto
import ClusterMessages
import DataPlane
import Etcd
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
  /// The node has asked about its data directory, and listens to what others say of a cluster.
  private(set) var isOpen = false
  /// This run has begun to bootstrap the cluster.
  private(set) var isFirstNode = false

  func open() { isOpen = true }

  /// Waits for a word of others before it bootstraps a cluster.
  func waitToBootstrap() {
    if roster.host != .none { return cluster.beginSeconds() }
    if settings.foundAfter.nanoseconds > 0 {
      node.log.info(
        "no map and no seeds: waiting for nodes that know this one before bootstrapping a cluster",
        ["wait": .of("\(Double(settings.foundAfter.nanoseconds) / 1e9) s")])
    }
    timer = loop.schedule(after: settings.foundAfter) { [unowned self] in
      if isSealed || maps.newest.version > 0 || cluster.keeper != nil || roster.host != .none {
        return
      }
      // An answer is on its way.
      if isLearning { return waitToBootstrap() }
      found { [self] fault in
        if let fault { node.log.error("cannot bootstrap the cluster", ["why": .of(fault)]) }
        cluster.beginSeconds()
      }
    }
  }

  /// A node that has a map called. Without one here, or with one of another founding, what it knows is asked for.
  func hearOfCluster(_ id: NodeID, at address: String, revision: UInt64, founding other: UInt64) {
    if revision == 0 || id == own || isLearning || !isOpen || isSealed { return }
    let isLost = maps.newest.version == 0 && cluster.keeper == nil
    // A node that does not host the metadata leaves this to the host.
    let isOther =
      cluster.keeper != nil && other != 0 && roster.founding != 0 && other != roster.founding
    // A host of the metadata that is behind the others has an old disk.
    let isBehind =
      hostsMetadata && !isOther && revision > cluster.keeper?.now.ledger.current.revision ?? 0
    guard isLost || isOther || isBehind, let place = HostPort(address) else { return }
    isLearning = true
    calls.setAddress(id, place)
    learn(from: [id]) { [self] state in
      isLearning = false
      guard let state, !isSealed, let map = try? state.ringMap() else { return }
      // Two clusters: this node keeps to its own, unless the other one's map has it too.
      if isOther, map.node(own).map({ $0.state == .gone }) ?? true { return }
      etcd.adopt(state.etcd)
      if usesEtcd, !isOther { return }
      var known = state
      // With etcd any node lets this one in.
      if state.etcd != nil { known.host = id.value }
      take(over: known, map)
    }
  }

  private func take(over state: ClusterState, _ map: RingMap) {
    loop.cancel(timer)
    let isOther = cluster.keeper != nil && state.founding != 0 && state.founding != roster.founding
    if isOther {
      // The others would take all that this node's revocation log lacks for withdrawn.
      node.loops[0].post { [self] in cluster.accounts?.closeLog() }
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
    if NodeID(state.host) == own, !usesEtcd {
      return takeBackMetadata(state, isOther: isOther)
    }
    if cluster.keeper != nil {
      let why =
        "node \(name) founded a cluster while it is one of another: start it anew, and it joins that"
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
    cluster.beginSeconds()
  }

  /// Another node hosts the metadata; from it the rest comes.
  private func join(_ state: ClusterState) {
    roster.recall(state, withOwn: false)
    roster.updatePeers()
  }

  /// Everything that these nodes have agreed on: the newest map, and of each node what was said last. nil: nothing.
  func learn(from nodes: [NodeID], _ done: @escaping (ClusterState?) -> Void) {
    proof.show(to: nodes, at: [], asks: true, withState: true) { answers in
      let states = answers.filter { $0.node != nil }.compactMap { $0.response?.state }
      done(ClusterState.merged(states))
    }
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
    learn(from: others) { [self] found in
      takeKeysBack(from: others, replacing: isOther) { [self] isTaken in
        isLearning = false
        // The host hands its keys to all nodes, so it must have theirs first. Their next call brings another try.
        if isSealed || (isOther && !isTaken) { return }
        inherit(ClusterState.merged([first] + (found.map { [$0] } ?? [])) ?? first)
      }
    }
  }

  private func inherit(_ state: ClusterState) {
    etcd.adopt(state.etcd)
    // The metadata has moved on; the next node that calls lets this one in.
    if usesEtcd || state.etcd != nil { return }
    node.log.warn(
      "this node has lost the metadata that it hosts: recovering it from the other nodes",
      ["nodes": .of(state.relays.count)])
    roster.setHost(own)
    if let keeper = cluster.keeper {
      keeper.change({ draft throws(Fault) in try draft.take(state) }) { [node] result in
        if case .failure(let fault) = result {
          node.log.error("cannot recover the metadata from the other nodes", ["why": .of(fault)])
        }
      }
      return
    }
    cluster.metadata.takeUpMetadata(state) { [self] in cluster.beginSeconds() }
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
    learn(from: newer, done)
  }

  /// The signing keys are the host's, and the others have copies of them.
  private func takeKeysBack(
    from others: [NodeID], replacing: Bool, _ done: @escaping @Sendable (_ isTaken: Bool) -> Void
  ) {
    guard let tokens = cluster.accounts else { return done(true) }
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
    maps.newest.version > 0 && (hostsMetadata || roster.relays.count == 1)
      && roster.relays[id] == nil
      && maps.newest.node(id) == nil
  }

  /// Forgets the cluster that this node bootstrapped, and its signing keys: by their edition they would compete with those of the
  /// cluster that it joins. The keys go first, so that a crash in between cannot keep them.
  func dropOwnCluster() throws(Fault) {
    // A node that takes itself for the host would make the fresh keys a cluster's again.
    standing.change { $0.host = .none }
    let keys = SigningKeys(current: .make(now: Timestamp.now()))
    try keys.save(path: node.settings.data + "/" + SigningKeys.fileName)
    node.signing.value = keys
    node.loops[0].post { [node, plane] in plane.accounts.rotateSigningKey(node.signing.value.set) }
    cluster.accounts?.hasKeys.value = false
    try rows.dropCluster()
  }

  /// The node hosts a cluster of its own, and its seeds are of another one.
  func isApart(_ answers: [ProofAnswer]) -> ProofAnswer? {
    guard usesEtcd ? roster.relays.count == 1 : roster.host == own, maps.newest.version > 0 else {
      return nil
    }
    return answers.first { answer in
      guard answer.place != nil, answer.node != own, let response = answer.response,
        response.revision > 0, let other = response.state
      else { return false }
      if usesEtcd || other.etcd != nil { return other.founding != roster.founding }
      return NodeID(other.host) != own && other.host != 0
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
    etcd.dropRecord()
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
    node.log.info("bootstrapping a cluster", ["cluster": .of(cluster.clusterName)])
    loop.cancel(timer)
    isFirstNode = true
    roster.setHost(own)
    roster.persistState()
    cluster.metadata.takeUpMetadata(nil) { done(nil) }
  }
}

extension ClusterState {
  /// The newest map of all, and of each node what it said last.
  static func merged(_ states: [ClusterState]) -> ClusterState? {
    var out: ClusterState?
    var revision: UInt64 = 0
    for state in states where !state.map.isEmpty {
      guard let map = try? state.ringMap() else { continue }
      guard var best = out else {
        out = state
        revision = map.revision
        continue
      }
      if map.revision > revision {
        best.map = state.map
        best.annex = state.annex
        best.host = state.host
        revision = map.revision
      }
      best.directory = max(best.directory, state.directory)
      if state.etcd?.isNewer(than: best.etcd) == true { best.etcd = state.etcd }
      if best.founding == 0 { best.founding = state.founding }
      for relay in state.relays { best.take(relay) }
      out = best
    }
    return out
  }

  private mutating func take(_ relay: ClusterRelay) {
    guard let at = relays.firstIndex(where: { $0.nodeID == relay.nodeID }) else {
      relays.append(relay)
      return
    }
    let losses = max(relays[at].losses, relay.losses)
    if relay.incarnation > relays[at].incarnation { relays[at] = relay }
    relays[at].losses = losses
  }
}

extension RingKeeper.Draft {
  /// Takes the map and nodes that other nodes have, where they are newer than those here; all of it
  /// when the clusters are two.
  mutating func take(_ state: ClusterState) throws(Fault) {
    let map: RingMap
    do throws(RingCodecError) {
      map = try state.ringMap()
    } catch {
      throw Fault(.damaged, "a map that cannot be read (\(error))")
    }
    let isOther = founding != 0 && state.founding != 0 && founding != state.founding
    if isOther {
      ledger = RingLedger(current: map.raised(above: ledger.current.revision))
      relays = [:]
    } else {
      ledger.receive(map)
    }
    if state.founding != 0 { founding = state.founding }
    // Others take a list of nodes only when its number is larger than theirs.
    base = max(base, state.directory)
    for relay in state.relays {
      let id = NodeID(relay.nodeID)
      let losses = max(relay.losses, relays[id]?.losses ?? 0)
      if relay.incarnation >= relays[id]?.incarnation ?? 0 { relays[id] = relay }
      relays[id]?.losses = losses
    }
  }
}
