import Etcd
package import Grpc
import Http
package import NodeCore
import PeerRpc
import Tls

/// Makes the sockets of other nodes' etcd members appear in this node's folder. Each connection to one becomes a gRPC stream to
/// that node's cluster port. Both ends run on a loop of their own, so that the work after a failover delays no heartbeat or vote.
///
/// After the loss of a region both remaining members are needed, and their vote splits if both campaign within one message's
/// delay. At a delay of 100 ms that is rare, but at a second most votes split, and each split costs about 2 s with the profile
/// `wan`. A tunnel from a node of 0.3.0, and a helper's part of a detour, stay on loop 0.
///
/// A member's sockets are `NODE-NONCE:1` for peers and `NODE-NONCE:2` for clients, so pausing a node cuts off its member.
/// Without the tunnel, etcd would need a port and certificates of its own, and could take no detour.
package final class EtcdTunnel: @unchecked Sendable {
  /// The SNI by which the other node moves a connection to its tunnel's loop.
  package static let serverName = "etcd"
  private static let method = ClusterCalls.prefix + "EtcdTunnel"
  private static let socketField = "posthouse-socket"
  /// A stream that is not accepted in this time has its TCP connection made anew.
  private static let timeout = Interval.seconds(3)

  /// The settings of connections that carry Raft. A member waits on its Raft streams without a timeout, so the tunnel must find
  /// a dead connection. Otherwise votes wait for TCP's backoff, long after a partition has healed.
  private static var raftSettings: HttpSettings {
    var settings = HttpSettings()
    settings.keepalive = .seconds(3)
    settings.keepaliveTimeout = .seconds(5)
    settings.stallTimeout = settings.keepaliveTimeout
    settings.writesDeferTimeout = false
    return settings
  }

  /// The far end of one TCP connection.
  struct Target: Hashable, Sendable {
    var node: NodeID
    var address: HostPort
    /// False for the connection of etcd's clients, which is often idle, and whose requests have deadlines.
    var carriesRaft: Bool
  }

  /// The sockets of this node's member, and the nodes that may not use them.
  package struct Offer: Sendable {
    var sockets: [String: Endpoint] = [:]
    var barred: Set<NodeID> = []
  }

  private let loop: EventLoop
  private let folder: EtcdFolder
  private let tls: ClusterTlsContext
  /// By socket name; on the cluster's loop.
  private var listeners: [String: (target: Target, listener: Listener)] = [:]
  /// On the tunnel's loop.
  private var clients: [Target: GrpcClient] = [:]

  init(folder: EtcdFolder, tls: ClusterTlsContext, loop: EventLoop) {
    self.folder = folder
    self.tls = tls
    self.loop = loop
  }

  /// Listens on exactly these sockets. On the cluster's loop.
  func open(_ wanted: [String: Target]) throws(SocketError) {
    for (name, old) in listeners where wanted[name] != old.target || !folder.has(name) {
      listeners[name] = nil
      old.listener.close()
      folder.remove(name)
      let target = old.target
      loop.post { [self] in clients.removeValue(forKey: target)?.close() }
    }
    for (name, target) in wanted where listeners[name] == nil {
      let listener = try Listener(
        folder.socket(name), loops: [loop], maximumConnections: Limits.etcdTunnelConnections
      ) { [self] _, _ in (connect(to: name, at: target), nil) }
      // A listener closes later, when the path may be its successor's.
      listener.leavePath()
      listeners[name] = (target, listener)
    }
  }

  private func connect(to socket: String, at target: Target) -> TunnelEnd {
    let client =
      clients[target]
      ?? GrpcClient(
        loop: loop, endpoint: .tcp(host: target.address.host, port: target.address.port),
        tls: { [tls] _ in tls.makeClientWire(expecting: target.node, serverName: Self.serverName) },
        settings: target.carriesRaft ? Self.raftSettings : HttpSettings())
    clients[target] = client
    let end = TunnelEnd(mostBytes: Limits.etcdTunnelBytes)
    let call = client.call(Self.method, metadata: [(Self.socketField, socket)], end)
    end.attach(call) { call.halfClose() }
    end.offerCompression()
    client.wait(Self.timeout, while: { !call.isOver && !end.isAccepted }, giveUp: client.close)
    return end
  }

  /// On the cluster's loop.
  func stop() { try? open([:]) }

  /// Serves other nodes' tunnels: connects each stream to the socket that it names.
  package static func register(on server: GrpcServer, offer: Guarded<Offer>) {
    server.register(method) { call in
      let offer = offer.value
      guard let from = call.peerNode?.node, !offer.barred.contains(from) else {
        call.refuse(.permissionDenied, "only nodes of the cluster reach its etcd")
        return nil
      }
      let end = TunnelEnd(mostBytes: Limits.etcdTunnelBytes)
      guard let socket = offer.sockets[call.metadata(socketField) ?? ""],
        (try? Connection.dial(socket, on: call.loop, wire: nil, driver: end)) != nil
      else {
        call.refuse(.unavailable, "no such member of etcd runs here")
        return nil
      }
      end.attach(call) { call.finish(.ok) }
      return end
    }
  }
}
