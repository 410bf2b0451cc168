internal import Base
internal import Codec
internal import Grpc
internal import Http
internal import Loop

/// A call of the agent that ends with one answer. The faults of these calls have the statuses that AgentAnycast's SDKs go by.
final class AgentCall<Request: ProtoMessage, Response: ProtoMessage>: GrpcHandler {
  /// Gives the answer, at once or later, once.
  struct Answer {
    private let awaits: () -> Bool
    private let take: (Result<Response, GrpcError>) -> Void
    /// The caller's connection; nil for a part of the daemon.
    private(set) weak var connection: Connection?

    /// Says whether somebody still waits, and takes the answer.
    init(
      awaits: @escaping () -> Bool = { true },
      _ take: @escaping (Result<Response, GrpcError>) -> Void
    ) {
      self.awaits = awaits
      self.take = take
    }

    fileprivate init(_ call: GrpcCall) {
      self.init(awaits: { call.isOpen && !call.isFinished }) { result in
        switch result {
        case .success(let response):
          call.send(response.framed())
          call.finish(.ok)
        case .failure(let error): call.finish(error.status, error.message)
        }
      }
      connection = call.connection
    }

    /// False: the agent has given the call up, or its time is over.
    var isAwaited: Bool { awaits() }

    /// Says whether the agent still waits for it.
    func callAsFunction(_ result: Result<Response, GrpcError>) -> Bool {
      guard isAwaited else { return false }
      take(result)
      return true
    }
  }
  typealias Serve = (Request, Answer) -> Void

  private let serve: Serve
  private var request: Request?
  let owesAnswer = true

  init(_ serve: @escaping Serve) { self.serve = serve }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard request == nil else { return call.finish(.internal, "the call carries one request") }
    request = try? unsafe Request(decoding: bytes)
    if request == nil {
      call.finish(.invalidArgument, "the request is no valid \(Request.fullName)")
    }
  }

  func receiveHalfClose(on call: GrpcCall) {
    guard let request else { return call.finish(.internal, "the call carries one request") }
    serve(request, Answer(call))
  }

  func receiveClosed(on call: GrpcCall) {}
}

extension GrpcServer {
  /// Serves a method with one request and one answer.
  func answer<Request: ProtoMessage, Response: ProtoMessage>(
    _ method: MethodDescriptor, _: Request.Type, _: Response.Type,
    _ serve: @escaping @Sendable (Request, AgentCall<Request, Response>.Answer) -> Void
  ) {
    register(method, limits: GrpcLimits(messageBytes: Limits.anycastFrameBytes)) { _ in
      AgentCall<Request, Response>(serve)
    }
  }
}
