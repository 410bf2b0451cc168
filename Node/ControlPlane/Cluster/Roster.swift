import BaseCrypto
package import ClusterMessages
import DataPlane
import Membership
package import NodeCore
package import PeerRpc
import SlotStore
import Tls

/// The nodes of the cluster as this node knows them. It gives calls, links and etcd's tunnel each node's address, or the detour
/// to it.
package final class Roster: ClusterPart, @unchecked Sendable {
  /// nil: `cluster.detours` is off. Set once, before `open`.
  package private(set) var detours: Detours?
  /// The host of the embedded store, or with etcd the coordinator; `.none`: not known.
  package private(set) var host = NodeID.none
  /// Revision of `relays` at the host.
  private(set) var directory: UInt64 = 0
  package private(set) var relays: [NodeID: ClusterRelay] = [:]
  /// The address of each node that `links` was given last.
  private(set) var linked: [NodeID: HostPort] = [:]
  /// The nodes that are reached through a third one.
  package private(set) var detoured: [NodeID: Detour] = [:]
  /// The address that each node gave of itself in membership packets, since `relays` last changed
  /// for it.
  private(set) var seenMembers: [NodeID: Member] = [:]
  private let traffic: RegionTraffic
  private var load = ClusterLoad()
  /// How many losses operators have accepted for this node.
  private(set) var accepted: UInt64 = 0
  /// The random number of the founding that the map comes from; 0: not known.
  private(set) var founding: UInt64 = 0
  private(set) var advertised: HostPort

  /// Called with a list of nodes before it replaces `relays`.
  var onNodes: ([NodeID: ClusterRelay]) -> Void = { _ in }
  /// Some nodes have other addresses than before.
  var onMoves: () -> Void = {}
  /// A detour has begun or ended.
  var onDetour: () -> Void = {}

  private unowned let metadata: MetadataState

  init(_ local: LocalNode, metadata: MetadataState) {
    self.metadata = metadata
    advertised = local.settings.advertise ?? local.settings.listen
    traffic = RegionTraffic(of: local.settings.region, tls: local.tls)
    super.init(local)
  }

  var sorted: [ClusterRelay] { relays.values.sorted { $0.nodeID < $1.nodeID } }
  var withoutLoads: [ClusterRelay] {
    var list = sorted
    for index in list.indices { list[index].load = nil }
    return list
  }
  package func name(of id: NodeID) -> String { relays[id]?.name ?? id.description }

  /// The node that changes the map for this one; `.none`: not known.
  package var keeperNode: NodeID { metadata.backend.keeperNode(own: own, host: host) }

  /// Another node, a different one each second.
  var peerInTurn: NodeID? {
    linked.isEmpty ? nil : linked.keys.sorted()[status.seconds % linked.count]
  }

  // MARK: news

  /// Takes the list that an earlier run has stored, or that a node of the cluster has sent to this one before its join.
  func recall(_ state: ClusterState, withOwn: Bool = true) {
    host = NodeID(state.host)
    founding = state.founding
    if let intent = state.intent { standing.change { $0.intent = RingIntent(intent) } }
    for relay in state.relays where relay.nodeID != 0 && (withOwn || relay.nodeID != own.value) {
      relays[NodeID(relay.nodeID)] = relay
    }
    if withOwn { accepted = relays[own]?.losses ?? 0 }
  }

  /// Takes a state from `Sync` or `Push`.
  func receive(_ state: ClusterState) {
    loop.assertCurrent()
    if state.host != 0, NodeID(state.host) != host {
      host = NodeID(state.host)
      persistState()
    }
    if state.founding != 0, state.founding != founding, metadata.keeper == nil {
      founding = state.founding
      persistState()
    }
    guard !state.relays.isEmpty, state.directory >= directory else { return }
    let isNew = state.directory > directory
    let known = state.relays.prefix(Limits.clusterRelays).filter { $0.nodeID != 0 }
    replace(Dictionary(known.map { (NodeID($0.nodeID), $0) }) { $1 }, state.directory, isNew: isNew)
  }

  /// Takes the nodes of this node's keeper, which knows no loads.
  func receive(from keeper: RingKeeper) {
    let isNew = keeper.directory != directory || keeper.now.founding != founding
    founding = keeper.now.founding
    var next = keeper.now.relays
    for id in next.keys { next[id]?.load = relays[id]?.load }
    replace(next, keeper.directory, isNew: isNew)
  }

  /// Takes the host of the metadata that a seed has named.
  func introduce(_ relay: ClusterRelay, at address: HostPort) {
    host = NodeID(relay.nodeID)
    relays[host] = relay
    seenMembers[host] = nil
    calls.setAddress(host, address)
    updatePeers()
  }

  /// Forgets the cluster that this node has bootstrapped.
  func reset() {
    host = .none
    founding = 0
    directory = 0
    relays = [own: shown()]
    updatePeers()
  }

  func setHost(_ id: NodeID) { host = id }
  func receiveLoad(of relay: ClusterRelay) { relays[NodeID(relay.nodeID)]?.load = relay.load }
  func refreshOwn() { relays[own] = shown() }
  /// Has the next list of nodes accepted, whatever its revision.
  func rewind() { directory = 0 }
  func receiveListener(at address: HostPort) {
    if settings.advertise == nil { advertised.port = address.port }
  }

  /// Before the node listens for others. `index`: of the detours' loop.
  package func prepareDetours(index: Int) throws(Fault) {
    calls.serve(ClusterService.ping) { _, _, reply in reply(.success(ClusterEmpty())) }
    calls.serve(ClusterService.news) { [news = local.news, run = Random.uint64()] _, _, reply in
      reply(.success(ClusterNewsResponse(run: run, changes: news.counters)))
    }
    guard settings.detours else { return }
    let timeout = Interval.milliseconds(
      settings.profile == .wan ? Limits.detourWanMilliseconds : Limits.detourMilliseconds)
    do {
      detours = try Detours(tls: local.tls, news: local.news, probeTimeout: timeout, index: index) {
        [unowned self] change in
        loop.post { [self] in apply(change) }
      }
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
  }

  /// The address at which connections to a node begin.
  func dialAddress(of id: NodeID) -> HostPort? { detoured[id]?.address ?? linked[id] }

  private func updateDetours() {
    detours?.receive(
      peers: linked, near: Set(relays.filter { $0.value.region == settings.region }.keys))
  }

  private func apply(_ change: Detours.Change) {
    guard !isSealed else { return }
    let id = change.peer
    let address = change.detour?.address
    let works = change.oldWayWorks
    detoured[id] = change.detour
    let name = name(of: id)
    if let helper = change.detour?.helper {
      node.log.warn(
        "a node is reached through another",
        ["peer": .of(name), "through": .of(self.name(of: helper))])
    } else {
      node.log.info("a detour has ended", ["peer": .of(name)])
    }
    calls.setDetour(id, address, oldWayWorks: works)
    local.slots?.updateCalls { $0.setDetour(id, address, oldWayWorks: works) }
    if !status.isAside { linkPeers() }
    onDetour()
  }

  func refreshLoad() {
    plane.gatherFacts { [self] facts in
      let draining = node.readiness.isDraining
      let free = UInt64(clamping: node.store.diskFree())
      loop.post { [self] in
        local.slots?.describe(in: &load)
        load.sessions = UInt64(facts.sessions)
        load.channels = UInt64(facts.channels)
        load.published = UInt64(facts.counts.published)
        load.diskFreeBytes = free
        load.draining = draining
        relays[own] = shown()
      }
    }
  }

  /// This node as others see it.
  func shown() -> ClusterRelay {
    var out = ClusterRelay(listing: node.publicAddresses.value)
    out.nodeID = own.value
    out.name = name
    out.zone = settings.zone
    out.region = settings.region
    out.weight = UInt32(settings.weight)
    out.address = advertised.description
    if local.keyRoster != nil { out.edgeTls = node.publicAddresses.value.edgeTls }
    out.incarnation = local.incarnation
    out.commit = PosthouseVersion.commit
    out.load = load
    out.answersAlone = !settings.waitsForQuorum
    out.losses = max(status.dataDirectory.losses, accepted)
    if let hold = status.hold {
      out.held = hold.doubt.word
      out.doubt = hold.doubt
    }
    return out
  }

  /// Takes a newer list of nodes: addresses in it are newer than those in `seenMembers`, where they differ
  /// from the last list.
  private func replace(_ next: [NodeID: ClusterRelay], _ revision: UInt64, isNew: Bool) {
    directory = revision
    for (id, relay) in next
    where relay.address != relays[id]?.address || relay.incarnation != relays[id]?.incarnation {
      seenMembers[id] = nil
    }
    onNodes(next)
    relays = next
    accepted = max(accepted, next[own]?.losses ?? 0)
    refreshOwn()
    guard isNew else { return }
    persistState()
    updatePeers()
  }

  /// The intent is stored with the list of nodes, because a backup lacks etcd.
  func receive(_ intent: RingIntent) {
    if intent == standing.value.intent { return }
    standing.change { $0.intent = intent }
    persistState()
  }

  /// Keeps the list of nodes, for a start without the host of the metadata.
  func persistState() {
    if isSealed { return }
    var state = ClusterState()
    state.host = metadata.backend.lastingHost(host).value
    state.founding = founding
    state.relays = withoutLoads
    state.intent = ClusterIntent(standing.value.intent)
    node.store.submit(WriteSet(meta: ClusterRows.stateKey, value: state.encoded()), synced: false) {
      [node] result in
      if case .failure(let fault) = result {
        node.log.warn("cannot persist the list of nodes", ["why": .of(fault)])
      }
    }
  }

  /// Gives calls and links the nodes' addresses. Only a node's own word on its address counts: to
  /// the host of the metadata, which has it in its list, or by membership to this node (`seenMembers`).
  func updatePeers() {
    loop.assertCurrent()
    calls.bar(Set(relays.filter { $0.value.forgotten }.keys))
    var wanted: [NodeID: HostPort] = [:]
    for (id, relay) in relays where id != own && !relay.forgotten {
      guard let address = HostPort(seenMembers[id]?.address ?? relay.address) else {
        continue
      }
      wanted[id] = address
    }
    for (id, address) in wanted where linked[id] != address {
      calls.setAddress(id, address)
      local.slots?.updateCalls { $0.setAddress(id, address) }
      let name = relays[id]?.name ?? ""
      if !status.isAside { link(id, name, address) }
    }
    for id in linked.keys where wanted[id] == nil {
      calls.remove(id)
      local.slots?.updateCalls { $0.remove(id) }
      node.loops[0].post { [links = local.links] in links.removePeer(id) }
    }
    let haveMoved = wanted.contains { linked[$0.key] ?? $0.value != $0.value }
    linked = wanted
    if haveMoved { onMoves() }
    updateDetours()
    let peers = Set(linked.keys)
    local.news.receive(
      peers: peers, inOtherRegions: peers.filter { relays[$0]?.region != settings.region })
    traffic.receive(regions: relays.mapValues(\.region), for: node.metrics)
  }

  private func link(_ id: NodeID, _ name: String, _ address: HostPort) {
    let links = local.links
    let address = detoured[id]?.address ?? address
    let endpoint = Endpoint.tcp(host: address.host, port: address.port)
    node.loops[0].post { links.setPeer(id, name: name, endpoint: endpoint) }
  }

  /// Links to all nodes that are known.
  func linkPeers() {
    for (id, address) in linked { link(id, relays[id]?.name ?? "", address) }
  }

  /// Notes the new address of a node that restarted elsewhere, so that nobody need wait for the
  /// host of the metadata. The certificate has proved who the sender is.
  func noteAddress(_ sender: Member) {
    guard let relay = relays[sender.id], !relay.forgotten, sender.id != own,
      HostPort(sender.address) != nil
    else { return }
    if sender.address == seenMembers[sender.id]?.address ?? relay.address {
      if seenMembers[sender.id] != nil { seenMembers[sender.id] = sender }
      return
    }
    // The later one counts, of two processes that run at once with one certificate, and of two
    // lives of one node.
    guard sender.incarnation > seenMembers[sender.id]?.incarnation ?? relay.incarnation else {
      return
    }
    seenMembers[sender.id] = sender
    updatePeers()
  }

  /// The nodes as this node has them, with a map.
  func fullState(with map: RingMap) -> ClusterState {
    var state = ClusterState()
    state.host = host.value
    state.directory = directory
    state.relays = withoutLoads.map { relay in
      var relay = relay
      if let seen = seenMembers[NodeID(relay.nodeID)] { relay.address = seen.address }
      return relay
    }
    if map.version > 0 { state.set(map) }
    return state
  }
}

extension ClusterRelay {
  /// A node of this version with these addresses.
  package init(listing all: NodeAddresses) {
    self.init(version: PosthouseVersion.text)
    grpc = all.grpc
    grpcTls = all.grpcTls
    http = all.http
    httpTls = all.httpTls
    quic = all.quic
    registry = all.registry
  }
}
