package import ClusterMessages
package import NodeCore

// The calls of `ClusterService`, with their messages decoded. Threads and faults are those of the binary calls.
extension ClusterCalls {
  package typealias Method = ClusterService.Method
  /// Answers a call, from any thread, once.
  package typealias Answer<Response> = @Sendable (Result<Response, Fault>) -> Void
  package typealias Serve<Request, Response> =
    @Sendable (Request, _ from: NodeID, @escaping Answer<Response>) throws(Fault) -> Void

  package func serve<Request, Response>(
    _ method: Method<Request, Response>, _ handler: @escaping Serve<Request, Response>
  ) {
    serve(BinaryCall(method)) { from, bytes, reply in
      do throws(Fault) {
        try handler(Request(request: bytes), from) { reply($0.map { $0.encoded() }) }
      } catch { reply(.failure(error)) }
    }
  }

  package func call<Request, Response>(
    _ peer: NodeID, _ method: Method<Request, Response>, _ request: Request, timeout: Interval,
    on home: EventLoop, _ done: @escaping Answer<Response>
  ) {
    call(peer, BinaryCall(method), request.encoded(), timeout: timeout, on: home) {
      done(Self.decoded($0))
    }
  }

  package func ask<Request, Response>(
    _ peer: NodeID, _ method: Method<Request, Response>, _ request: Request, timeout: Interval,
    _ done: @escaping Answer<Response>
  ) {
    ask(peer, BinaryCall(method), request.encoded(), timeout: timeout) { done(Self.decoded($0)) }
  }

  package func ask<Request, Response>(
    at address: HostPort, _ method: Method<Request, Response>, _ request: Request,
    timeout: Interval,
    _ done: @escaping @Sendable (Result<Response, Fault>, NodeID?) -> Void
  ) {
    stranger(at: address, method.name, request.encoded(), timeout) { done(Self.decoded($0), $1) }
  }

  private static func decoded<Response: ProtoMessage>(_ result: Result<[UInt8], Fault>) -> Result<
    Response, Fault
  > {
    result.flatMap { bytes in
      (try? Response(decoding: bytes)).map { .success($0) }
        ?? .failure(Fault(.internal, "the answer is no valid \(Response.fullName)"))
    }
  }
}
