import Base
import BaseCrypto
import ClusterMessages
import Codec
import Loop
import Membership
import Report
import Ring
import Settings
import Store

// How a node comes into the cluster, and stays up to date: it asks a seed, hears who hosts the metadata, and asks that
// from then on, once a second. Changes are pushed besides. With etcd every node can answer; nodes ask the coordinator,
// which so knows all loads, or each other in turn.
extension ClusterHost {
  /// Asks for a newer map, of which somebody knows. From any thread.
  func wantMap(after revision: UInt64) {
    loop.post { [self] in
      if newest.revision <= revision { askForNews() }
    }
  }

  private func askForNews() {
    if usesEtcd { etcd.refresh() } else if keeper == nil { sync() }
  }

  /// Another node, a different one each second.
  var peerInTurn: NodeID? { linked.isEmpty ? nil : linked.keys.sorted()[syncs % linked.count] }

  var patience: Interval { .milliseconds(Limits.clusterCallMilliseconds) }

  /// Asks for news, the first time for a place in the map.
  func sync() {
    if isSyncing || isSealed { return }
    if newest.version == 0, !checkUnused() { return }
    var request = ClusterSyncRequest()
    request.relay = shown()
    request.joins = !hasJoined
    request.revision = newest.revision
    request.directory = directory
    request.founding = founding
    request.knowsRegions = true
    let hasHost = host != .none && host != own && (linked[host] != nil || introduced == host)
    let asked = usesEtcd && (!hasHost || start.unanswered > 0) ? peerInTurn : hasHost ? host : nil
    // With etcd each node shows the ring itself, with the loads: in a small cluster they are cheap to keep fresh.
    request.withLoads = asked == host && (syncs % 5 == 1 || (usesEtcd && relays.count <= 16))
    isSyncing = true
    exile.noteAsked()
    let seeds = settings.seeds.filter { $0 != advertised && $0 != settings.listen }
    // All nodes may have other addresses than the last time: then a seed says where the host is.
    let isLost = start.unanswered >= 2 && syncs % 2 == 0 && !seeds.isEmpty
    if let asked, !isLost {
      calls.ask(asked, "Sync", request.encoded(), timeout: patience) { [self] result in
        isSyncing = false
        if case .success = result { start.unanswered = 0 } else { start.unanswered += 1 }
        receiveSync(result, by: asked)
      }
      return
    }
    guard !seeds.isEmpty else {
      isSyncing = false
      return
    }
    let seed = seeds[syncs % seeds.count]
    calls.ask(at: seed, "Sync", request.encoded(), timeout: patience) { [self] result, node in
      isSyncing = false
      // A seed may be this node under another address.
      if node == own { return }
      receiveSync(result, by: node ?? .none, seed: seed)
    }
  }

  /// A directory with messages of its own cannot join: they would be in slots of others.
  private func checkUnused() -> Bool {
    if hasTriedDuty { return true }
    do throws(Fault) {
      if try rows.isUnused() {
        hasTriedDuty = true
        return true
      }
      throw Fault(
        .conflict,
        "\(node.settings.data) has messages or tenants already, and a cluster has its own: join with an empty "
          + "directory, or found the cluster on this one (no seeds)")
    } catch {
      standing.change { $0.fault = error }
      return false
    }
  }

  private func receiveSync(
    _ result: Result<[UInt8], Fault>, by sender: NodeID, seed: HostPort? = nil
  ) {
    if isSealed { return }
    var fault: Fault
    switch result {
    case .success(let bytes):
      guard let state = try? ClusterSyncResponse(decoding: bytes).state else {
        fault = Fault(.internal, "an answer that cannot be read")
        break
      }
      // The sender has not heard of the move or recovery yet.
      if state.etcd?.generation ?? 0 < etcd.record?.generation ?? 0 { return }
      if let seed, NodeID(state.host) == own {
        // The disk with the metadata is gone: the others have what was agreed on.
        return hearOfCluster(sender, at: seed.description, revision: 1, founding: state.founding)
      }
      if seed != nil, NodeID(state.host) != sender {
        return redirect(state)
      }
      if seed != nil { introduce(state, sender, seed) }
      // A host that was put back from a backup counts its list of nodes on from there.
      if !state.relays.isEmpty, state.directory < directory, state.etcd == nil { directory = 0 }
      receiveNews(state, from: sender)
      hasJoined = true
      exile.receiveTaken()
      comeBack()
      calls.leaveStrangers()
      silence.forget("sync")
      node.readiness.setWaiting(nil)
      return
    case .failure(let refusal): fault = refusal
    }
    if !usesEtcd || etcd.outage != nil { standing.change { $0.syncFailures += 1 } }
    if fault.code != .forbidden, let member = exile.receiveUnanswered() { withdraw(member) }
    tellWaiting(fault, seed)
    // A seed knows the node that hosts the metadata by now.
    if newest.version == 0 { host = .none }
  }

  /// Takes a state from `Sync` or `Push`. With etcd the lease names `host`, and the sender does not.
  @discardableResult
  private func receiveNews(_ state: ClusterState, from sender: NodeID) -> Bool {
    var news = state
    if usesEtcd { news.host = 0 }
    defer { etcd.adopt(state.etcd) }
    return receive(news, from: sender)
  }

  /// The seed is the host itself: it can be called by its name from now on.
  private func introduce(_ state: ClusterState, _ sender: NodeID, _ seed: HostPort?) {
    guard linked[sender] == nil,
      let relay = state.relays.first(where: { $0.nodeID == sender.value }),
      let address = HostPort(relay.address)
    else { return }
    calls.setAddress(sender, address)
  }

  /// The seed named the host of the metadata.
  private func redirect(_ state: ClusterState) {
    guard let relay = state.relays.first(where: { $0.nodeID == state.host }),
      let address = HostPort(relay.address), address.isNumeric, NodeID(state.host) != own
    else { return }
    host = NodeID(state.host)
    relays[host] = relay
    introduced = host
    calls.setAddress(host, address)
    start.unanswered = 0
    seenMembers[host] = nil
    tellPeers()
    sync()
  }

  private func tellWaiting(_ fault: Fault, _ seed: HostPort?) {
    let asked = seed?.description ?? relays[host]?.name ?? "\(host)"
    if fault.code == .forbidden, newest.version > 0 {
      withdraw("\(asked): \(fault)")
    } else if newest.version == 0 {
      node.readiness.setWaiting("not in the cluster yet: \(asked): \(fault)")
      guard silence.isNews("join \(asked)", at: loop.now.monotonic) else { return }
      node.log.warn(
        "not in the cluster yet; trying on",
        ["asked": .of(asked), "why": .of("\(fault.code.rawValue): \(fault)")])
    } else if !usesEtcd, silence.isNews("sync", at: loop.now.monotonic) {
      node.log.warn(
        "the host of the metadata does not answer; serving by the last map",
        ["host": .of(asked), "why": .of("\(fault.code.rawValue): \(fault)")])
    }
  }

  // MARK: the calls

  func serveCalls() {
    func serve(
      _ method: String,
      _ work:
        @escaping @Sendable (ClusterHost, NodeID, [UInt8], @escaping ClusterCalls.Reply) ->
        Void
    ) {
      calls.serve(method) { [unowned self] from, request, reply in
        loop.post { [self] in
          if isSealed { return reply(.failure(Fault(.draining))) }
          work(self, from, request, reply)
        }
      }
    }
    serve("Sync") { $0.serveSync($2, from: $1, $3) }
    serve("Push") { host, from, request, reply in
      guard let state = try? ClusterPushRequest(decoding: request).state,
        host.usesEtcd ? state.etcd?.id == host.etcd.record?.id : from == host.host
      else {
        return reply(.failure(Fault(.forbidden, "only the host of the metadata pushes")))
      }
      host.standing.change { $0.mapPushes += 1 }
      if !host.receiveNews(state, from: from) || host.usesEtcd { host.askForNews() }
      reply(.success(ClusterPushResponse().encoded()))
    }
    serve("Names") { host, _, request, reply in
      guard let slots = try? SlotList.read(ClusterNamesRequest(decoding: request).slots) else {
        return reply(.failure(Fault(.badRequest, "a list of slots")))
      }
      host.names(in: Set(slots)) { reply(.success($0.encoded())) }
    }
    serve("Prove") { $0.serveProof($2, from: $1, $3) }
    serve("Packet") { host, from, request, reply in
      host.receivePacket(request, from: from)
      reply(
        .success(ClusterPacketResponse(unixNs: Timestamp.now().nanoseconds).encoded()))
    }
    serve("Move") { $0.serveMove($2, from: $1, $3) }
    serve("Vacant") { host, _, request, reply in
      guard let slots = try? SlotList.read(ClusterVacantRequest(decoding: request).slots) else {
        return reply(.failure(Fault(.badRequest, "a list of slots")))
      }
      host.vacant(slots) { found in
        reply(.success(ClusterVacantResponse(slots: SlotList.write(found)).encoded()))
      }
    }
    serve("Operator") { host, from, request, reply in
      guard let asked = try? ClusterOperatorRequest(decoding: request) else {
        return reply(.failure(Fault(.badRequest)))
      }
      RingAdmin(host: host).serve(asked.method, asked.request, by: from) { result in
        reply(result.map { ClusterOperatorResponse(answer: $0).encoded() })
      }
    }
  }

  private func serveSync(
    _ bytes: [UInt8], from: NodeID, _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let request = try? ClusterSyncRequest(decoding: bytes), let relay = request.relay,
      relay.nodeID == from.value, bytes.count <= Limits.clusterRelayBytes
    else { return reply(.failure(Fault(.badRequest, "a node that names itself otherwise"))) }
    hearOfCluster(
      from, at: relay.address, revision: request.revision, founding: request.founding)
    if request.founding != 0, founding != 0, request.founding != founding, request.revision > 0 {
      return reply(
        .failure(
          Fault(
            .unavailable, "\(name) and the caller are of two clusters with the name \(cluster)")))
    }
    if usesEtcd, keeper?.now.relays[from]?.forgotten == true,
      request.directory > keeper?.directory ?? 0
    {
      return reply(
        .failure(Fault(.unavailable, "\(name) has an older list of nodes than the caller")))
    }
    // The caller must not take this node's exile for its own.
    if usesEtcd, exile.isOn { return reply(.failure(Fault(.unavailable, forgottenText))) }
    // New nodes go to the coordinator, so that each join is planned after the one before.
    let isForCoordinator = usesEtcd && relays[from] == nil && linked[host] != nil
    guard let keeper, !isForCoordinator else {
      if let known = relays[from], known.forgotten {
        return reply(.failure(ClusterHost.forgotten(known)))
      }
      guard host != .none, host != own, var known = relays[host] else {
        return reply(
          .failure(Fault(.unavailable, "\(name) is in no cluster itself yet")))
      }
      if let seen = seenMembers[host] { known.address = seen.address }
      var state = ClusterState()
      state.host = host.value
      state.relays = [known]
      return reply(.success(ClusterSyncResponse(state: state).encoded()))
    }
    if hostsMetadata, request.revision > keeper.now.ledger.current.revision {
      return catchUp(with: relay, reply)
    }
    var bare = relay
    bare.load = nil
    bare.losses = max(relay.losses, keeper.now.relays[from]?.losses ?? 0)
    if let known = keeper.now.relays[from], !request.joins || known.forgotten {
      if known.forgotten {
        return reply(.failure(ClusterHost.forgotten(known)))
      }
      relays[from]?.load = relay.load
      if known.encoded() == bare.encoded() { return answer(request, reply) }
    }
    if let outage = etcd.outage {
      relays[from]?.load = relay.load
      return reply(.failure(outage))
    }
    joins.append(PendingJoin(relay: bare, request: request, reply: reply))
    advanceJoins()
  }

  private func answer(_ request: ClusterSyncRequest, _ reply: ClusterCalls.Reply) {
    guard let keeper else { return reply(.failure(Fault(.unavailable))) }
    var state = ClusterState(etcd: etcd.record)
    state.host = own.value
    state.founding = founding
    let map = keeper.now.ledger.current
    if map.revision > request.revision { state.map = map.encoded }
    state.directory = directory
    if request.directory != directory || request.withLoads {
      state.relays = relays.values.sorted { $0.nodeID < $1.nodeID }
    }
    reply(.success(ClusterSyncResponse(state: state).encoded()))
  }
}
