import ClusterMessages
package import Grpc
import Http
import Link
package import NodeCore
package import Tls

/// A way to a peer through a third node.
package struct Detour: Sendable {
  package let helper: NodeID
  /// A port on loopback. Each connection to it becomes a stream to the helper, which connects to the peer.
  package let address: HostPort
}

/// Pings every peer, finds detours to the peers that only a third node reaches, and carries other nodes' detours. TLS runs from
/// end to end inside a detour, so a helper can neither read nor forge. Has a loop of its own: planning a ring delays no ping.
///
/// A helper serves only nodes of the cluster, and connects only to their known addresses. A local process that finds a detour's
/// port meets the peer's TLS, as it would directly. The helper may be in another region than a bound tenant, but stores
/// nothing. Nodes of a release without detours answer pings, and neither take nor carry any.
///
/// Pings grow with the square of the nodes: each of 50 nodes sends up to 245 a second.
package final class Detours: @unchecked Sendable {
  private static let method = ClusterCalls.prefix + "Detour"
  private static let targetField = "posthouse-node"

  package struct Change: Sendable {
    package let peer: NodeID
    /// nil: the way is direct.
    package let detour: Detour?
    package let oldWayWorks: Bool
  }

  private final class Peer {
    let address: HostPort
    var choice: DetourChoice
    var probes: [DetourChoice.Way: WayProbe] = [:]
    /// The connection for the detours that this peer carries. Pings do not share it, as they would wait behind its data.
    var carrier: GrpcClient?
    /// Ticks in a row at which the peer did not answer directly.
    var silentTicks = 0

    init(_ address: HostPort, _ choice: DetourChoice) {
      self.address = address
      self.choice = choice
    }

    func close() {
      for probe in probes.values { probe.close() }
      probes = [:]
      carrier?.close()
    }
  }

  private let loop: EventLoop
  private let tls: ClusterTlsContext
  private let news: NewsBoard
  private let probeTimeout: Interval
  private let onChange: @Sendable (Change) -> Void
  /// The nodes for which, and to which, this node carries detours.
  private let addresses = Guarded<[NodeID: HostPort]>([:])
  @LoopBound private var peers: [NodeID: Peer]
  @LoopBound private var near: Set<NodeID>

  package init(
    tls: ClusterTlsContext, news: NewsBoard, probeTimeout: Interval, index: Int,
    onChange: @escaping @Sendable (Change) -> Void
  ) throws(SocketError) {
    self.tls = tls
    self.news = news
    self.probeTimeout = probeTimeout
    self.onChange = onChange
    loop = try EventLoop.start(index: index, name: "detours")
    _peers = LoopBound([:], on: loop)
    _near = LoopBound([], on: loop)
    loop.post { [self] in tick() }
  }

  /// Takes the other nodes' addresses. `near`: the nodes that are asked first to help. From any thread.
  package func receive(peers wanted: [NodeID: HostPort], near: Set<NodeID>) {
    addresses.value = wanted
    loop.post { [self] in
      self.near = near
      for (id, peer) in peers where wanted[id] != peer.address {
        peers[id] = nil
        peer.close()
        if peer.choice.way != .direct {
          onChange(Change(peer: id, detour: nil, oldWayWorks: false))
        }
      }
      for (id, address) in wanted where peers[id] == nil {
        peers[id] = Peer(address, DetourChoice(timeout: probeTimeout, at: loop.now.monotonic))
      }
    }
  }

  package func stop() {
    loop.post { [self] in
      for peer in peers.values { peer.close() }
      peers = [:]
    }
    loop.stop()
    loop.join()
  }

  // MARK: pings

  private var pingInterval: Interval { Interval(nanoseconds: probeTimeout.nanoseconds * 2 / 5) }

  private func tick() {
    let now = loop.now.monotonic
    let spared = takeHeartbeats(at: now)
    let able = peers.filter { $0.value.choice.canHelp(at: now) }.keys.sorted()
    let helpers = able.filter(near.contains) + able.filter { !near.contains($0) }
    for (id, peer) in peers {
      // After a cut, TCP would repeat itself ever more rarely on the old connection.
      peer.silentTicks = peer.choice.canHelp(at: now) ? 0 : peer.silentTicks + 1
      if peer.silentTicks > Limits.detourCarrierTicks { peer.carrier?.closeUnlessSlow() }
      if peer.probes[.direct]?.waitsAtPeer() == true { peer.choice.noteWaitingPing(at: now) }
      for probe in peer.probes.values { probe.expire(at: now) }
      let old = peer.choice.way
      let ways = peer.choice.tick(at: now, helpers: helpers, isFar: !near.contains(id))
      if peer.choice.way != old { onChange(Change(peer: id, detour: nil, oldWayWorks: false)) }
      for (way, probe) in peer.probes where !ways.contains(way) && !probe.isWaiting {
        peer.probes[way] = nil
        probe.close()
      }
      for way in ways where !spared.contains(id) { ping(id, peer, over: way) }
    }
    loop.schedule(after: pingInterval) { [self] in tick() }
  }

  /// Counts recent answers to replication as answers to direct pings. Returns the peers that need no ping.
  private func takeHeartbeats(at now: Instant) -> Set<NodeID> {
    var spared: Set<NodeID> = []
    for (id, peer) in peers where peer.choice.way == .direct {
      // A late heartbeat must lead to a ping before it leads to a search. So a far peer's answer is dated to this tick, and a
      // near peer's counts only if the next tick comes before its timeout.
      let isFar = news.isFar(id)
      let life = isFar ? probeTimeout : Interval(nanoseconds: probeTimeout.nanoseconds / 2)
      guard let answered = news.answeredAt(id), now - answered < life else { continue }
      peer.choice.receiveAnswer(over: .direct, at: isFar ? now : answered)
      spared.insert(id)
    }
    return spared
  }

  private func ping(_ id: NodeID, _ peer: Peer, over way: DetourChoice.Way) {
    guard let probe = peer.probes[way] ?? (try? makeProbe(to: id, at: peer.address, way)) else {
      return
    }
    peer.probes[way] = probe
    probe.ping(timeout: Interval(nanoseconds: probeTimeout.nanoseconds * 2)) { [self] pong in
      if let pong, way == peer.choice.way { news.receive(pong, from: id, interval: pingInterval) }
      let now = loop.now.monotonic
      let old = peer.choice.way
      let wasSilent = peer.choice.isSilent(at: now)
      peer.choice.receiveAnswer(over: way, at: now)
      guard peer.choice.way != old else { return }
      var detour: Detour?
      if case .through(let helper) = way { detour = Detour(helper: helper, address: probe.address) }
      onChange(Change(peer: id, detour: detour, oldWayWorks: !wasSilent))
    }
  }

  private func makeProbe(to id: NodeID, at address: HostPort, _ way: DetourChoice.Way)
    throws(SocketError) -> WayProbe
  {
    guard case .through(let helper) = way else {
      return WayProbe(address, client(of: id, at: address), entrance: nil)
    }
    let entrance = try Listener(
      .tcp(host: "127.0.0.1", port: 0), loops: [loop], maximumConnections: Limits.detourConnections
    ) { [self] _, _ in (enter(to: id, through: helper), nil) }
    let local = HostPort(host: "127.0.0.1", port: UInt16(entrance.port))
    return WayProbe(local, client(of: id, at: local), entrance: entrance)
  }

  private func client(of id: NodeID, at address: HostPort, isForPings: Bool = true) -> GrpcClient {
    var settings = Http2Settings.betweenNodes
    // Pings have deadlines of their own.
    if isForPings { settings.keepalive = .seconds(Int64(Limits.keepaliveSeconds)) }
    return GrpcClient(
      loop: loop, endpoint: .tcp(host: address.host, port: address.port),
      tls: { [tls] _ in tls.makeClientWire(expecting: id) }, settings: settings)
  }

  // MARK: streams

  /// Leads a connection on loopback into a stream to the helper.
  private func enter(to id: NodeID, through helper: NodeID) -> TunnelEnd {
    let end = TunnelEnd(mostBytes: Limits.detourBytes)
    guard let peer = peers[helper] else { return end }
    let carrier = peer.carrier ?? client(of: helper, at: peer.address, isForPings: false)
    carrier.closesWhenIdleFor = .seconds(Limits.detourCarrierIdleSeconds)
    peer.carrier = carrier
    let call = carrier.call(Self.method, metadata: [(Self.targetField, "\(id.value)")], end)
    end.attach(call) { call.halfClose() }
    return end
  }

  /// Carries other nodes' detours: connects each stream to the cluster port of the node that the stream names.
  package func register(on server: GrpcServer) {
    server.register(Self.method) { [addresses] call in
      let known = addresses.value
      guard let from = call.peerNode?.node, known[from] != nil else {
        call.refuse(.permissionDenied, "detours are for nodes of the cluster")
        return nil
      }
      let end = TunnelEnd(mostBytes: Limits.detourBytes)
      guard let id = call.metadata(Self.targetField).flatMap({ UInt64($0) }),
        let target = known[NodeID(id)],
        (try? Connection.dial(
          .tcp(host: target.host, port: target.port), on: call.loop, wire: nil, driver: end)) != nil
      else {
        call.refuse(.unavailable, "no way to that node from here")
        return nil
      }
      end.attach(call) { call.finish(.ok) }
      return end
    }
  }
}

/// Pings a peer over one way, one ping at a time.
private final class WayProbe: GrpcClientHandler {
  let address: HostPort
  private let client: GrpcClient
  /// The listener at `address`, when the way is a detour.
  private let entrance: Listener?
  private var onAnswer: ((ClusterNewsResponse?) -> Void)?
  private var pong: ClusterNewsResponse?
  private var deadline: Instant = .zero
  var isWaiting: Bool { onAnswer != nil }

  init(_ address: HostPort, _ client: GrpcClient, entrance: Listener?) {
    self.address = address
    self.client = client
    self.entrance = entrance
  }

  func ping(timeout: Interval, _ onAnswer: @escaping (ClusterNewsResponse?) -> Void) {
    if isWaiting { return }
    self.onAnswer = onAnswer
    deadline = client.loop.now.monotonic + timeout
    client.ask(ClusterCalls.prefix + ClusterService.news.name, framed([UInt8]()), self)
  }

  /// Whether the peer's host has acknowledged a ping that is unanswered.
  func waitsAtPeer() -> Bool { isWaiting && client.probePath() == .acknowledged }

  /// Ends an overdue ping with its connection: TCP would repeat itself ever more rarely, and a new connection finds a healed way
  /// at once. On a detour, TCP tells nothing about the peer.
  func expire(at now: Instant) {
    guard isWaiting, now >= deadline else { return }
    if entrance == nil { client.closeUnlessSlow() } else { client.close() }
  }

  /// Connections that the entrance has accepted go on.
  func close() {
    onAnswer = nil
    client.close()
    entrance?.close()
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    pong = try? ClusterNewsResponse(decoding: unsafe Array(bytes))
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    let answer = onAnswer.take()
    let pong = pong.take()
    // Any status of the peer is an answer: a node of an earlier release has no `News`.
    if call.trailers.contains("grpc-status") { answer?(pong) }
  }
}

extension Limits {
  /// The silence of a peer after which a detour is sought, and the same with `cluster.profile = "wan"`. Five pings leave in
  /// twice this time.
  package static let detourMilliseconds: Int64 = 500
  package static let detourWanMilliseconds: Int64 = 1_500
  /// Ticks for which a helper may be silent before the connection that carries its detours is closed.
  static let detourCarrierTicks = 3
  /// The time without a detour after which that connection is closed too. Longer than the pause between two searches.
  static let detourCarrierIdleSeconds: Int64 = 15
  /// Connections over one detour. A node needs six; further ones are closed.
  static let detourConnections = 32
  /// Bytes that wait at an end of a detour, in each direction, before their sender is paused.
  static let detourBytes = 1 << 20
}
