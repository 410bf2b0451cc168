internal import Base
package import Http
package import Loop

/// Serves gRPC and HTTP on one port, and on one connection. A request's content type decides which.
///
/// HTTP/2 connections belong to `grpc`, so they have its stream limit, keepalive and drain. HTTP/1.1 connections and the
/// listeners belong to `web`. The owner drains both.
package struct CombinedServer: Sendable {
  package let grpc: GrpcServer
  package let web: HttpServer

  /// - Precondition: `grpc` has all its methods, and no listener.
  package init(
    _ grpc: GrpcServer, upgrader: (any HttpUpgrader)? = nil, onRejected: RejectionHandler? = nil,
    _ make: (EventLoop) -> any HttpHandler
  ) {
    self.grpc = grpc
    web = HttpServer(
      loops: grpc.loops, grpcCalls: { grpc.makeCall(on: $0) }, upgrader: upgrader,
      onRejected: onRejected, make)
    grpc.passRequests(to: web)
  }

  /// `tls` offers h2 and http/1.1. `block`: see `Listener`.
  package func listen(_ socket: ListenSocket, tls: (@Sendable () -> Wire?)? = nil, block: Int = 1)
    -> Listener
  {
    web.listen(socket, tls: tls, maximumConnections: Limits.connectionsPerListener, block: block) {
      [grpc] loop in
      grpc.adoptSession(on: loop) {
        Http2Session(isServer: true, owner: $0, settings: grpc.settings)
      }
    }
  }
}
