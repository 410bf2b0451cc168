import ClusterMessages
package import Grpc
package import Http
package import NodeCore
package import Tls

/// Calls between nodes: one request, one answer, a deadline each, over mutual TLS. Calls but replication are answered on
/// loop 0; connections to others are made on the cluster's loop, one for each node, with the first call. A node that
/// hangs costs its calls their deadlines, and no other call anything.
package final class ClusterCalls: @unchecked Sendable {
  package static let prefix = "/\(ClusterService.serviceName)/"
  /// The method whose calls follow each other so closely that they share a `CallStream`, and that stream's path.
  static let streamed = ClusterService.copy.name
  static let streamPath = prefix + ClusterService.copyStream.name
  /// The SNI of a connection that carries only that method, and so may be served on any loop.
  package static let replicationName = "replication"
  /// The methods that copy stored data. They have a connection of their own, so that no buffer holds a vote behind them.
  static let bulk: Set<String> = [
    BinaryCall.slotMove.name, ClusterService.repair.name, ClusterService.chains.name,
    ClusterService.backup.name,
  ]
  /// The methods that are repeated after a timeout, and so get more time on a starved loop.
  static let stretched: Set<String> = [
    streamed, BinaryCall.slotMove.name, BinaryCall.packet.name, ClusterService.sync.name,
    ClusterService.push.name,
    ClusterService.move.name, ClusterService.vote.name, ClusterService.reopen.name,
  ]
  /// Answers a call, from any thread, once.
  package typealias Reply = @Sendable (Result<[UInt8], Fault>) -> Void
  /// Called on loop 0; that of `streamed` on any. `from` is proved by its certificate.
  package typealias Handler =
    @Sendable (_ from: NodeID, _ request: [UInt8], _ reply: @escaping Reply) -> Void
  /// Returns the handler that takes the place of a method's own.
  package typealias Tap = @Sendable (_ method: String, _ handler: @escaping Handler) -> Handler

  let own: NodeID
  /// The cluster's loop.
  private let loop: EventLoop
  private let tls: ClusterTlsContext
  private let tap: Tap?
  private let serverName: String?
  /// Before the listener opens, then only read.
  private var handlers: [String: Handler] = [:]
  private var serving: EventLoop?
  private let barred = Guarded<Set<NodeID>>([])
  @LoopBound private var peers: [NodeID: ClusterPeer]
  @LoopBound private var addresses: [NodeID: HostPort]
  /// Addresses on loopback that take the place of a node's own.
  @LoopBound private var detours: [NodeID: HostPort]
  @LoopBound private var strangers: [HostPort: ClusterPeer]
  private var isStopped = false
  /// Another run has taken this node's place: others are shown this one's data directory, and hear
  /// nothing else from it. On the cluster's loop.
  package var isMuted = false
  /// Hears, on any loop, that a node's request of `streamed` is still arriving here. Set before the node listens.
  package var onArriving: @Sendable (NodeID) -> Void = { _ in }
  /// Hears that this node's request of `streamed` is still arriving at another. Set before any address.
  package var onProgress: @Sendable (NodeID) -> Void = { _ in }

  package init(
    own: NodeID, tls: ClusterTlsContext, loop: EventLoop, tap: Tap? = nil, serverName: String? = nil
  ) {
    self.tap = tap
    self.serverName = serverName
    self.own = own
    self.tls = tls
    self.loop = loop
    _peers = LoopBound([:], on: loop)
    _addresses = LoopBound([:], on: loop)
    _detours = LoopBound([:], on: loop)
    _strangers = LoopBound([:], on: loop)
  }

  // MARK: what others ask

  /// Answers the calls of a method. Before the node listens for others.
  package func serve(_ call: BinaryCall, _ handler: @escaping Handler) {
    let method = call.name
    invariant(serving == nil, "\(method) is served before the node listens")
    handlers[method] = tap?(method, handler) ?? handler
  }

  /// Binds every method to the server, whose one loop is `home`, and `streamed` also to `replicas`.
  package func register(on server: GrpcServer, home: EventLoop, replicas: GrpcServer) {
    serving = home
    let limits = GrpcLimits(messageBytes: Limits.clusterCallBytes)
    for (method, handler) in handlers {
      let serve: @Sendable (GrpcCall, [UInt8], @escaping GrpcServer.Reply<[UInt8]>) -> Void = {
        [barred] call, request, reply in
        guard let from = call.peerNode?.node else {
          reply(.failure(Fault(.unauthorized, "only nodes of the cluster are answered")))
          return
        }
        if barred.value.contains(from), method != ClusterService.sync.name,
          method != ClusterService.etcd.name
        {
          reply(.failure(Fault(.forbidden, "node \(from) was forgotten by an operator")))
          return
        }
        call.share = method
        let answer = LoopBound(Optional(reply), on: call.loop)
        let loop = call.loop
        handler(from, request) { result in
          // An answer within this turn shares a packet with its headers.
          if loop.isCurrent {
            answer.value.take()?(result)
          } else {
            loop.post { answer.value.take()?(result) }
          }
        }
      }
      server.registerUnary(ClusterCalls.prefix + method, limits: limits, serve)
      guard method == ClusterCalls.streamed else { continue }
      replicas.registerUnary(ClusterCalls.prefix + method, limits: limits, serve)
      for one in [server, replicas] {
        one.register(ClusterCalls.streamPath, limits: limits) { [onArriving, barred] _ in
          CallStreamServer(serve) { call in
            if let from = call.peerNode?.node, !barred.value.contains(from) { onArriving(from) }
          }
        }
      }
    }
  }

  /// Refuses nodes that an operator had forgotten: only their `Sync` and `Etcd` are answered, so that they
  /// learn of it and of their member's removal. From any thread.
  package func bar(_ nodes: Set<NodeID>) { barred.value = nodes }

  // MARK: asking others

  /// Asks a node. From any thread; `done` is called once, on `home`. The fault is the node's own, or `unreachable`,
  /// `unavailable` or `deadline_exceeded`.
  package func call(
    _ peer: NodeID, _ method: BinaryCall, _ request: [UInt8], timeout: Interval, on home: EventLoop,
    _ done: @escaping Reply
  ) {
    loop.post { [self] in
      ask(peer, method, request, timeout: timeout) { result in home.post { done(result) } }
    }
  }

  /// The same on the cluster's loop, which `done` is called on.
  package func ask(
    _ peer: NodeID, _ call: BinaryCall, _ request: [UInt8], timeout: Interval,
    _ done: @escaping Reply
  ) {
    ask(peer, call, frame: framed(request), timeout: timeout, done)
  }

  /// The same for a request that has its gRPC prefix, and is sent without another copy.
  package func ask(
    _ peer: NodeID, _ call: BinaryCall, frame: Bytes, timeout: Interval, _ done: @escaping Reply
  ) {
    loop.assertCurrent()
    let method = call.name
    if peer == own {
      return askHere(method, frame.array(GrpcFrame.prefixBytes..<frame.count), done)
    }
    if isMuted, method != ClusterService.prove.name, method != BinaryCall.keys.name {
      return done(.failure(Fault(.unavailable, "another node has the identity of this one")))
    }
    guard let known = peers[peer] else {
      return done(.failure(Fault(.unreachable, "node \(peer) is not known here")))
    }
    known.ask(method, frame, timeout) { result, _ in done(result) }
  }

  /// Asks whoever answers at an address; the answer says who that is. On the cluster's loop.
  func stranger(
    at address: HostPort, _ method: String, _ request: [UInt8], _ timeout: Interval,
    _ done: @escaping ClusterPeer.Done
  ) {
    loop.assertCurrent()
    if isStopped { return done(.failure(Fault(.draining)), nil) }
    let stranger = strangers[address] ?? ClusterPeer(address, nil, tls, loop)
    strangers[address] = stranger
    stranger.ask(method, framed(request), timeout, done)
  }

  private func askHere(_ method: String, _ request: [UInt8], _ done: @escaping Reply) {
    guard let serving, let handler = handlers[method] else {
      return done(.failure(Fault(.unimplemented, "no method \(method)")))
    }
    let own = own
    let loop = loop
    serving.post { handler(own, request) { result in loop.post { done(result) } } }
  }

  /// Where a node is. Another address than before: its connection is made anew. On the cluster's loop.
  package func setAddress(_ peer: NodeID, _ address: HostPort) {
    loop.assertCurrent()
    addresses[peer] = address
    reconnect(peer)?.close()
  }

  /// Leads calls over a detour, or with nil the direct way. Calls under way end as `unreachable` unless the old way works. On
  /// the cluster's loop.
  package func setDetour(_ peer: NodeID, _ address: HostPort?, oldWayWorks: Bool) {
    detours[peer] = address
    let old = reconnect(peer)
    if oldWayWorks { old?.drain() } else { old?.close() }
  }

  /// Returns the peer's old end when its address has changed.
  private func reconnect(_ peer: NodeID) -> ClusterPeer? {
    guard peer != own, !isStopped, let direct = addresses[peer] else { return nil }
    let address = detours[peer] ?? direct
    if peers[peer]?.address == address { return nil }
    let next = ClusterPeer(address, peer, tls, loop, serverName: serverName)
    next.onProgress = { [onProgress] in onProgress(peer) }
    return peers.updateValue(next, forKey: peer)
  }

  /// Ends the calls under way to a node as `unreachable`; the next call connects anew. On the cluster's loop.
  package func disconnect(_ peer: NodeID) { peers[peer]?.close() }

  /// Calls under way end as `unavailable`. On the cluster's loop.
  package func remove(_ peer: NodeID) {
    addresses[peer] = nil
    peers.removeValue(forKey: peer)?.close()
  }

  /// Closes connections to seeds, which are not needed once the nodes are known. On the cluster's
  /// loop.
  package func leaveStrangers() {
    for stranger in strangers.values { stranger.close() }
    strangers = [:]
  }

  /// Closes the connection to an address that is no seed any more. On the cluster's loop.
  package func leaveStranger(at address: HostPort) {
    strangers.removeValue(forKey: address)?.close()
  }

  /// On the cluster's loop.
  package func stop() {
    isStopped = true
    leaveStrangers()
    for peer in peers.values { peer.close() }
    peers = [:]
  }
}

extension Http2Settings {
  /// For streams between nodes: a peer that is gone is missed within seconds.
  package static var betweenNodes: Http2Settings {
    var settings = Http2Settings()
    settings.streamWindowBytes = Limits.linkWindowBytes
    settings.connectionWindowBytes = Limits.linkWindowBytes * 2
    settings.keepalive = .milliseconds(Limits.linkSilenceMilliseconds / 4)
    settings.keepaliveTimeout = .milliseconds(Limits.linkSilenceMilliseconds)
    settings.stallTimeout = .milliseconds(Limits.linkSilenceMilliseconds)
    return settings
  }

  /// The same with a later PING, for connections that rest between regions. Each request on them has a deadline or a lease.
  package static var betweenRegions: Http2Settings {
    var settings = betweenNodes
    settings.keepalive = .seconds(30)
    return settings
  }
}
