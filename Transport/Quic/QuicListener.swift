public import Loop

/// A UDP socket whose connections spread over several loops. The first loop reads and forwards packets by connection id, so a
/// connection stays on its loop when the peer's address changes. Every loop sends by itself. Safe from any thread.
///
/// One core therefore bounds the packets that a node receives. ngtcp2 0.12 bounds the congestion window at 2.89 times the
/// product of rate and shortest round trip, which is about 40 KB on loopback.
public final class QuicListener: Sendable {
  public let socket: ListenSocket
  private let loops: [EventLoop]
  private let endpoints: [QuicEndpoint]

  /// `profile.connections` is divided among the loops. `secret`: see `QuicEndpoint`. `make` is called on the connection's loop.
  public init(
    _ socket: ListenSocket, loops: [EventLoop], _ certificate: QuicCertificate,
    profile: QuicProfile, secret: [UInt8]?, _ make: @escaping @Sendable (EventLoop) -> QuicDriver
  ) throws(SocketError) {
    let loops = Array(loops.prefix(Lane.most))
    var share = profile
    share.connections = (profile.connections + loops.count - 1) / loops.count
    var endpoints: [QuicEndpoint] = []
    for (index, loop) in loops.enumerated() {
      let endpoint = try QuicEndpoint(socket, on: loop, certificate, profile: share, secret: secret)
      {
        [unowned loop] _ in make(loop)
      }
      endpoint.join(Lane(index: index, count: loops.count))
      endpoints.append(endpoint)
    }
    endpoints[0].forwarders = endpoints.dropFirst().map { PacketForwarder(to: $0) }
    self.socket = socket
    self.loops = loops
    self.endpoints = endpoints
    eachEndpoint { $0.start(reading: $0.lane.index == 0) }
  }

  /// Shows another certificate to new connections.
  public func use(_ certificate: QuicCertificate) { eachEndpoint { $0.certificate = certificate } }

  /// Ignores new connections, whose clients then repeat their first packet to a successor.
  public func stopAccepting() { eachEndpoint { $0.stopAccepting() } }

  /// Answers new connections with CONNECTION_REFUSED, unless `stopAccepting` was called.
  public func refuseNew() { eachEndpoint { $0.isRefusing = true } }

  /// Closes all connections and stops reading.
  public func close() {
    eachEndpoint {
      $0.flush()
      $0.close()
    }
    socket.close()
  }

  /// The reader comes last: the other endpoints must have started before a packet reaches them.
  private func eachEndpoint(_ work: @escaping @Sendable (QuicEndpoint) -> Void) {
    for (loop, endpoint) in zip(loops, endpoints).reversed() { loop.post { work(endpoint) } }
  }
}
