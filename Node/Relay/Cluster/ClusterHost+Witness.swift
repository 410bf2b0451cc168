import Base
import ClusterMessages
import Codec
import Loop
import Membership
import Report
import Ring
import Settings
import Store

// Each node is a witness of the others' data directories: it keeps what each showed last, and says
// so when one shows another. On the cluster's loop.
extension ClusterHost {
  func serveProof(_ bytes: [UInt8], from: NodeID, _ reply: @escaping ClusterCalls.Reply) {
    guard let request = try? ClusterProveRequest(decoding: bytes), let relay = request.relay,
      var directory = request.directory, relay.nodeID == from.value, directory.run != 0,
      bytes.count <= Limits.clusterRelayBytes
    else { return reply(.failure(Fault(.badRequest, "a node that names itself otherwise"))) }
    directory.address = relay.address
    hearOfCluster(
      from, at: relay.address, revision: request.revision, founding: request.founding)
    var answer = ClusterProveResponse()
    answer.relay = shown()
    answer.revision = newest.revision
    answer.state = request.withState ? wholeState() : ClusterState(host: host.value)
    answer.state?.founding = founding
    answer.state?.etcd = etcd.record
    if from == own {
      answer.known = shownDirectory()
      if directory.run != dataDirectory.run {
        answer.doubt = .copy
        noteTwin(relay.address)
      }
    } else if directory.id == 0 {
      proof.doubted[from] = ClusterProof.Doubted(
        doubt: .other, address: relay.address, at: loop.now.monotonic, ended: relay.held)
      node.log.warn(
        "a node was started on a directory that it cannot use, and ended",
        ["peer": .of(relay.name), "address": .of(relay.address), "found": .of(relay.held)])
    } else {
      // The answer has the directory as known before this request: a node that starts elsewhere
      // asks there, too.
      answer.known = known[from]
      if relay.answersAlone { slots?.abstain(for: from) }
      answer.doubt = examine(directory, relay, of: from, asks: request.asks)
      if answer.doubt != .unspecified { answer.known = known[from] }
    }
    reply(.success(answer.encoded()))
  }

  /// The map and the nodes as this node has them.
  func wholeState() -> ClusterState {
    var state = ClusterState()
    state.host = host.value
    state.directory = directory
    state.relays = relays.values.sorted { $0.nodeID < $1.nodeID }.map { relay in
      var relay = relay
      relay.load = nil
      if let seen = seenMembers[NodeID(relay.nodeID)] { relay.address = seen.address }
      return relay
    }
    if newest.version > 0 { state.map = newest.encoded }
    return state
  }

  private func examine(
    _ shown: ClusterDataDirectory, _ relay: ClusterRelay, of id: NodeID, asks: Bool
  ) -> DirectoryDoubt {
    // The node was there before directories were recorded: only a new directory cannot be its own.
    if known[id] == nil, shown.isNew, let last = relays[id], !last.forgotten,
      last.incarnation != relay.incarnation, newest.load(of: id).owned > 0
    {
      known[id] = ClusterDataDirectory(
        id: ClusterDataDirectory.unnamed, losses: last.losses, address: last.address)
      keepKnown([id], synced: true)
    }
    let doubt = known[id]?.doubt(of: shown) ?? .unspecified
    if doubt != .unspecified {
      note(doubt, of: id, relay)
      return doubt
    }
    if asks, let reported = relay.reportedDoubt { note(reported, of: id, relay) }
    if asks { return .unspecified }
    proof.doubted[id] = nil
    var record = known[id] ?? .awaited(losses: 0)
    let isNews = record.receive(shown)
    known[id] = record
    if isNews {
      keepKnown([id], synced: true)
      slots?.receiveRestart(of: id)
    }
    noteAddress(Member(id: id, address: relay.address, incarnation: relay.incarnation))
    return .unspecified
  }

  private func note(_ doubt: DirectoryDoubt, of id: NodeID, _ relay: ClusterRelay) {
    let now = loop.now.monotonic
    proof.doubted[id] = ClusterProof.Doubted(doubt: doubt, address: relay.address, at: now)
    guard silence.isNews("directory \(id) \(relay.address)", at: now) else { return }
    node.log.warn(
      "a node runs on another data directory than it had: none of its slots are served by that",
      ["peer": .of(relay.name), "address": .of(relay.address), "found": .of(doubt.word)])
  }

  /// Another run of this very node asked.
  private func noteTwin(_ address: String) {
    let now = loop.now.monotonic
    proof.doubted[own] = ClusterProof.Doubted(doubt: .copy, address: address, at: now)
    guard silence.isNews("twin \(address)", at: now) else { return }
    node.log.error(
      "another node has this node's identity: it runs on a copy of the data directory or of the certificate. End it",
      ["id": .of(own), "address": .of(address)])
  }

  /// Why none of a node's slots are served, or who else would serve them, and what to do; nil: all is well.
  func held(_ id: NodeID, _ relay: ClusterRelay) -> (why: String, advice: String)? {
    if relay.forgotten { return nil }
    var ownsSlots: Bool { newest.version == 0 || newest.load(of: id).owned > 0 }
    if id == own, let hold = proof.hold {
      return (
        hold.text(node: name, data: node.settings.data, ownsSlots: ownsSlots),
        hold.advice(node: name, ownsSlots: ownsSlots)
      )
    }
    if let ended = proof.doubted[id]?.ended, !ended.isEmpty {
      if membership?.member(id)?.state == .alive { return nil }
      return (
        "\(relay.name) was started on \(ended), and ended",
        "start it on its own data directory; is the right disk mounted?"
      )
    }
    // A node that is held back asks every second, so one that was silent for 5 s has gone.
    if let found = proof.doubted[id], loop.now.monotonic - found.at < .seconds(5) {
      let place = id == own ? advertised.description : linked[id]?.description ?? ""
      if found.address != place, membership?.member(id)?.state == .alive || id == own {
        return (
          "another node with the identity of \(relay.name) runs at \(found.address)",
          "end that one; another machine wants its own certificate (posthouse tls issue) and an empty directory"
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

  // MARK: keeping

  /// Notes the losses that operators accepted: the next directory of such a node is the right one.
  func receiveLosses(_ relays: [NodeID: ClusterRelay]) {
    var news: [NodeID] = []
    for (id, relay) in relays where id != own && relay.losses > known[id]?.losses ?? 0 {
      known[id] = .awaited(losses: relay.losses)
      news.append(id)
    }
    if !news.isEmpty { keepKnown(news, synced: true) }
  }

  /// How far the databases of others have come, now and then: each write moves this node's own a little, and a cluster at
  /// rest comes to rest.
  func keepProgress(atOnce: Bool = false) {
    let little = atOnce ? 0 : UInt64(relays.count * 2)
    let moved = known.filter { $0.value.synced > (proof.kept[$0.key] ?? 0) + little }
    if !moved.isEmpty { keepKnown(Array(moved.keys), synced: false) }
  }

  private func keepKnown(_ ids: [NodeID], synced: Bool) {
    var set = WriteSet()
    for id in ids {
      guard let record = known[id] else { continue }
      ClusterRows.put(record, of: id, into: &set)
      proof.kept[id] = record.synced
    }
    node.store.submit(set, synced: synced) { [node] result in
      if case .failure(let fault) = result {
        node.log.warn("what is known of other nodes' disks cannot be kept", ["why": .of(fault)])
      }
    }
  }
}
