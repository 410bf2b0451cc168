public import Grpc
public import Http
public import Loop
internal import Synchronization
internal import WebSocketWire

/// Serves the methods of a gRPC server over WebSocket, on the listeners of an HTTP server. The gRPC server counts and drains
/// the sockets with its other connections.
public final class WebSocketAcceptor: HttpUpgrader {
  /// The web pages that may open a socket. Browsers let any page try.
  public enum Origins: Sendable {
    /// For a server whose calls require a token, which no browser adds by itself.
    case all
    case loopback
  }

  public let path: String = CallEnvelope.path
  private let server: GrpcServer
  private let origins: Origins
  private let spreads: Bool
  private let accepted: Atomic<Int> = Atomic(0)

  /// `spreads`: sockets move to the loops of `server` in turn, for an HTTP server that has only one of them.
  public init(_ server: GrpcServer, origins: Origins, spreads: Bool = false) {
    self.server = server
    self.origins = origins
    self.spreads = spreads
  }

  public func refusal(of request: HttpRequest) -> HttpResponse? {
    ServerHandshake(request: request).refusal(origins: origins)
  }

  public func makeDriver(for request: HttpRequest, on connection: Connection) -> ConnectionDriver {
    let answer: String = ServerHandshake(request: request).acceptance
    // A connection cannot move while an earlier answer is unsent.
    guard spreads, connection.output.isEmpty else { return makeDriver(answer, on: connection.loop) }
    let turn: Int = accepted.wrappingAdd(1, ordering: .relaxed).oldValue
    let home: EventLoop = server.loops[turn % server.loops.count]
    return MovingDriver { (home, { self.makeDriver(answer, on: home) }) }
  }

  private func makeDriver(_ answer: String, on loop: EventLoop) -> ConnectionDriver {
    let session: WebSocketSession = server.adoptSession(on: loop) {
      WebSocketSession(isServer: true, owner: $0, settings: server.settings)
    }
    return WebSocketDriver(session, .accepting(answer: answer))
  }
}
