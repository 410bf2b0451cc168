package import ClusterMessages
import Membership
package import NodeCore
import PeerRpc
import SlotStore

/// Witnesses the other nodes' data directories: it stores what each showed last, and objects when one shows another.
///
/// A node on an empty or older directory serves nothing, so its slots fail over. From then on its last disk has nothing that the
/// others lack, except for lanes, and it is admitted without an operator.
package final class DirectoryWitness: ClusterPart, @unchecked Sendable {
  struct Doubted {
    var doubt: DirectoryDoubt
    var address: String
    var at: Instant
    /// The description of the directory that the node was started on before it exited; empty: it still runs.
    var ended = ""
  }
  /// The nodes that have shown a directory which is not theirs by what is known here.
  private(set) var doubted: [NodeID: Doubted] = [:]
  /// The position of each other node's database, as this node has last stored it.
  private var persisted: [NodeID: UInt64] = [:]
  /// The other nodes' data directories, as this node knows them; on disk too.
  private(set) var known: [NodeID: ClusterDataDirectory] = [:]

  private unowned let metadata: MetadataState
  private unowned let roster: Roster
  private unowned let members: MembershipHost
  private unowned let maps: MapReceiver
  private unowned let proof: DirectoryProver
  private unowned let bootstrap: Bootstrap

  init(
    _ local: LocalNode, metadata: MetadataState, roster: Roster, members: MembershipHost,
    maps: MapReceiver, proof: DirectoryProver, bootstrap: Bootstrap
  ) {
    self.metadata = metadata
    self.roster = roster
    self.members = members
    self.maps = maps
    self.proof = proof
    self.bootstrap = bootstrap
    super.init(local)
  }

  func recall() throws(Fault) {
    known = try rows.known()
    persisted = known.mapValues(\.synced)
  }

  /// Before the node listens for others.
  func serveCalls() {
    local.serve(ClusterService.prove) { [unowned self] request, from, reply throws(Fault) in
      reply(.success(try answer(request, from: from)))
    }
  }

  func answer(_ request: ClusterProveRequest, from: NodeID) throws(Fault)
    -> ClusterProveResponse
  {
    guard let relay = request.relay, var directory = request.directory, relay.nodeID == from.value,
      directory.run != 0,
      request.encodedSize <= Limits.clusterRelayBytes
    else { throw Fault(.badRequest, "a node that names itself otherwise") }
    directory.address = relay.address
    bootstrap.hearOfCluster(
      from, at: relay.address, revision: request.revision, founding: request.founding)
    var answer = ClusterProveResponse()
    answer.relay = roster.shown()
    answer.revision = maps.newest.revision
    answer.state =
      request.withState
      ? roster.fullState(with: maps.newest) : ClusterState(host: roster.host.value)
    answer.state?.founding = roster.founding
    answer.state?.etcd = metadata.record
    if from == own {
      answer.known = proof.shownDirectory()
      if directory.run != status.dataDirectory.run {
        answer.doubt = .copy
        noteTwin(relay.address)
      }
    } else if directory.id == 0 {
      doubted[from] = Doubted(
        doubt: .other, address: relay.address, at: loop.now.monotonic, ended: relay.held)
      node.log.warn(
        "a node was started on a directory that it cannot use, and exited",
        ["peer": .of(relay.name), "address": .of(relay.address), "found": .of(relay.held)])
    } else {
      // The answer has the directory as known before this request: a node that starts elsewhere
      // asks there, too.
      answer.known = known[from]
      if relay.answersAlone { local.slots?.abstain(for: from) }
      answer.doubt = examine(directory, relay, of: from, asks: request.asks)
      if answer.doubt != .unspecified { answer.known = known[from] }
    }
    return answer
  }

  private func examine(
    _ shown: ClusterDataDirectory, _ relay: ClusterRelay, of id: NodeID, asks: Bool
  ) -> DirectoryDoubt {
    // The node was there before directories were recorded: only a new directory cannot be its own.
    if known[id] == nil, shown.isNew, let last = roster.relays[id], !last.forgotten,
      last.incarnation != relay.incarnation, maps.newest.load(of: id).owned > 0
    {
      known[id] = ClusterDataDirectory(
        id: ClusterDataDirectory.unnamed, losses: last.losses, address: last.address)
      persistKnown([id], synced: true)
    }
    let doubt = known[id]?.doubt(of: shown) ?? .unspecified
    if doubt != .unspecified {
      note(doubt, of: id, relay)
      return doubt
    }
    if asks, let reported = relay.reportedDoubt { note(reported, of: id, relay) }
    if asks { return .unspecified }
    doubted[id] = nil
    var record = known[id] ?? .awaited(losses: 0)
    let isNews = record.receive(shown)
    known[id] = record
    if isNews {
      persistKnown([id], synced: true)
      local.slots?.receiveRestart(of: id)
    }
    roster.noteAddress(Member(id: id, address: relay.address, incarnation: relay.incarnation))
    return .unspecified
  }

  private func note(_ doubt: DirectoryDoubt, of id: NodeID, _ relay: ClusterRelay) {
    let now = loop.now.monotonic
    doubted[id] = Doubted(doubt: doubt, address: relay.address, at: now)
    guard local.silence.isNews("directory \(id) \(relay.address)", at: now) else { return }
    node.log.warn(
      "a node runs on another data directory than it had: none of its slots are served by that",
      ["peer": .of(relay.name), "address": .of(relay.address), "found": .of(doubt.word)])
  }

  /// Another run of this very node asked.
  private func noteTwin(_ address: String) {
    let now = loop.now.monotonic
    doubted[own] = Doubted(doubt: .copy, address: address, at: now)
    guard local.silence.isNews("twin \(address)", at: now) else { return }
    node.log.error(
      "another node has this node's identity: it runs on a copy of the data directory or of the certificate. Stop it",
      ["id": .of(own), "address": .of(address)])
  }

  /// Why none of a node's slots are served, or who else would serve them, and what to do; nil: all is well.
  package func held(_ id: NodeID, _ relay: ClusterRelay) -> (why: String, advice: String)? {
    if relay.forgotten { return nil }
    var ownsSlots: Bool { maps.newest.version == 0 || maps.newest.load(of: id).owned > 0 }
    if id == own, let hold = status.hold {
      return (
        hold.text(node: name, data: node.settings.data, ownsSlots: ownsSlots),
        hold.advice(node: name, ownsSlots: ownsSlots)
      )
    }
    if let ended = doubted[id]?.ended, !ended.isEmpty {
      if members.membership?.member(id)?.state == .alive { return nil }
      return (
        "\(relay.name) was started on \(ended), and stopped",
        "start it on its own data directory; is the right disk mounted?"
      )
    }
    // A node that is held back asks every second, so one that was silent for 5 s has gone.
    if let found = doubted[id], loop.now.monotonic - found.at < .seconds(5) {
      let place = id == own ? roster.advertised.description : roster.linked[id]?.description ?? ""
      if found.address != place, members.membership?.member(id)?.state == .alive || id == own {
        return (
          "another node with the identity of \(relay.name) runs at \(found.address)",
          "stop that one; another machine requires its own certificate (posthouse tls issue) and an empty directory"
        )
      }
      return (
        "\(relay.name) runs on \(found.doubt.word)",
        found.doubt.advice(node: relay.name, ownsSlots: ownsSlots)
      )
    }
    if relay.held.isEmpty { return nil }
    return (
      "\(relay.name) runs on \(relay.held)",
      DirectoryDoubt.other.advice(node: relay.name, ownsSlots: ownsSlots)
    )
  }

  /// The node is there, and nobody doubts its data directory.
  func servesWell(_ id: NodeID) -> Bool {
    if id == own { return status.phase == .proved }
    guard members.membership?.member(id)?.state == .alive, roster.relays[id]?.held.isEmpty != false
    else {
      return false
    }
    // A process that runs elsewhere with the node's identity is not the node.
    guard let found = doubted[id], loop.now.monotonic - found.at < .seconds(5) else {
      return true
    }
    return found.address != roster.linked[id]?.description
  }

  // MARK: keeping

  /// Notes the losses that operators accepted: the next directory of such a node is the right one.
  func receiveLosses(_ relays: [NodeID: ClusterRelay]) {
    var news: [NodeID] = []
    for (id, relay) in relays where id != own && relay.losses > known[id]?.losses ?? 0 {
      known[id] = .awaited(losses: relay.losses)
      news.append(id)
    }
    if !news.isEmpty { persistKnown(news, synced: true) }
  }

  /// How far the databases of others have come, now and then: each write moves this node's own a little, and a cluster at
  /// rest comes to rest.
  func persistProgress(atOnce: Bool = false) {
    let little = atOnce ? 0 : UInt64(roster.relays.count * 2)
    let moved = known.filter { $0.value.synced > (persisted[$0.key] ?? 0) + little }
    if !moved.isEmpty { persistKnown(Array(moved.keys), synced: false) }
  }

  private func persistKnown(_ ids: [NodeID], synced: Bool) {
    // Another start or an accepted loss may be an objection to a process that is running.
    if synced { local.news.noteChange(of: .directories) }
    var set = WriteSet()
    for id in ids {
      guard let record = known[id] else { continue }
      ClusterRows.put(record, of: id, into: &set)
      persisted[id] = record.synced
    }
    node.store.submit(set, synced: synced) { [node] result in
      if case .failure(let fault) = result {
        node.log.warn(
          "cannot persist the state of other nodes' data directories", ["why": .of(fault)])
      }
    }
  }

  /// Accepts the directories of doubted nodes that own only lanes. Such a node votes on a slot only after its copy has caught up,
  /// and its lanes continue from the best replica, or empty.
  func admitLearners() {
    guard roster.host == own, let keeper = metadata.keeper, status.phase == .proved,
      settings.failoverAfter.nanoseconds > 0
    else { return }
    for id in doubted.keys.sorted() where mayLearn(id) {
      let losses = known[id]?.losses
      let name = roster.name(of: id)
      var isAdmitted = false
      keeper.change({ draft in
        isAdmitted =
          draft.relays[id]?.losses == losses
          && draft.ledger.current.ownedCountWithoutLanes(of: id) == 0
        if isAdmitted { draft.relays[id]?.losses += 1 }
      }) { [node] result in
        guard isAdmitted, case .success = result else { return }
        node.log.warn(
          "a node has lost its data directory, and is refilled from replicas", ["peer": .of(name)])
      }
    }
  }

  private func mayLearn(_ id: NodeID) -> Bool {
    let map = map.value
    let now = loop.now.monotonic
    // A process elsewhere, or on a copy of the directory, may be a twin of a node that is only cut off.
    guard id != own, let found = doubted[id], now - found.at < .seconds(5),
      found.doubt != .copy, found.ended.isEmpty, found.address == roster.relays[id]?.address,
      roster.relays[id]?.forgotten == false, known[id]?.isAwaited == false
    else { return false }
    return map.load(of: id).replicaCount > 0
      && map.canRefill(id, serving: Set(map.nodes.map(\.id).filter(servesWell)))
  }
}
