internal import Base
internal import Codec
internal import Grpc
internal import Http
public import Loop

/// A call that etcd refused or did not answer.
struct EtcdFailure: Error {
  var status: GrpcStatus
  var message: String

  /// The member is a learner and has done nothing. The status is UNAVAILABLE up to etcd 3.5, then FAILED_PRECONDITION.
  var isOfLearner: Bool { message.hasSuffix("rpc not supported for learner") }

  /// True when every member would answer the same.
  var isFinal: Bool {
    !isOfLearner
      && [.invalidArgument, .outOfRange, .notFound, .failedPrecondition, .permissionDenied]
        .contains(status)
  }
}

/// Calls the members of one etcd. Belongs to its loop.
///
/// etcd silently drops a proposal that a member forwarded to a dead leader. So a repeatable request is hedged: it goes to one
/// endpoint after another while the earlier attempts stay open, and the first answer counts.
public final class EtcdClient {
  let loop: EventLoop
  private let tls: (@Sendable (String) -> Wire?)?
  private let hedging: EtcdHedging
  private var endpoints: [Endpoint] = []
  private var connections: [Endpoint: GrpcClient] = [:]
  private var nearest: Endpoint?
  private var answeredLast: Endpoint?
  /// The reason of the last failed request.
  public private(set) var lastFailure = ""

  /// `tls`: as in `GrpcClient`. Host names are resolved on the loop.
  public init(
    loop: EventLoop, hedging: EtcdHedging = .lan,
    tls: (@Sendable (String) -> Wire?)? = nil
  ) {
    self.loop = loop
    self.hedging = hedging
    self.tls = tls
  }

  /// Replaces the endpoints. Hedged requests start at `nearest`, or without it at the endpoint that answered last.
  public func setEndpoints(_ next: [Endpoint], nearest: Endpoint? = nil) {
    endpoints = next
    self.nearest = nearest
    for gone in connections.keys.filter({ !next.contains($0) }) {
      connections.removeValue(forKey: gone)?.close()
    }
  }

  /// Closes all connections; open requests fail.
  public func close() { setEndpoints([]) }

  private func endpoint(_ steps: Int, after first: Endpoint?) -> Endpoint? {
    if endpoints.isEmpty { return nil }
    let start = endpoints.firstIndex { $0 == first } ?? 0
    return endpoints[(start + steps) % endpoints.count]
  }

  private func open(
    _ method: String, _ request: Bytes, at endpoint: Endpoint, _ handler: EtcdCall
  ) -> GrpcClientCall {
    let connection =
      connections[endpoint]
      ?? GrpcClient(loop: loop, endpoint: endpoint, tls: tls)
    connections[endpoint] = connection
    // With `hasleader`, a member without a leader refuses calls at once and ends its watches.
    let call = connection.call(
      "/etcdserverpb." + method, metadata: [("hasleader", "true")],
      limits: GrpcLimits(messageBytes: Limits.etcdResponseBytes), handler)
    call.send(request)
    return call
  }

  /// Opens a stream at the endpoint that answered last; nil without endpoints.
  func stream(_ method: String, _ request: [UInt8], _ handler: EtcdCall) -> GrpcClientCall? {
    endpoint(0, after: answeredLast).map { open(method, framed(request), at: $0, handler) }
  }

  // MARK: requests

  private final class Request {
    let method: String
    let frame: Bytes
    let isHedged: Bool
    let began: Instant
    var first: Endpoint?
    var done: ((Result<[UInt8], EtcdFailure>) -> Void)?
    var attempts: [(endpoint: Endpoint, call: GrpcClientCall)] = []
    var failure = EtcdFailure(status: .unavailable, message: "no member answers")
    var retry = TimerID.none
    var deadline = TimerID.none

    init(_ method: String, _ frame: Bytes, isHedged: Bool, at now: Instant) {
      self.method = method
      self.frame = frame
      self.isHedged = isHedged
      began = now
    }
  }

  /// Calls `method`, such as `KV/Range`. `done` is called once, within `Limits.etcdRequestMilliseconds` on a healthy loop.
  func ask<Response: ProtoMessage>(
    _ method: String, _ body: [UInt8], hedged: Bool, for type: Response.Type,
    _ done: @escaping (Result<Response, EtcdFailure>) -> Void
  ) {
    let request = Request(method, framed(body), isHedged: hedged, at: loop.now.monotonic)
    request.first = hedged ? nearest ?? answeredLast : answeredLast
    request.done = { result in
      done(
        result.flatMap { bytes in
          guard let response = try? Response(decoding: bytes) else {
            return .failure(EtcdFailure(status: .internal, message: "a malformed response"))
          }
          return .success(response)
        })
    }
    request.deadline = loop.schedule(
      after: loop.stretch(.milliseconds(Limits.etcdRequestMilliseconds))
    ) {
      self.expire(request)
    }
    attempt(request)
  }

  private func attempt(_ request: Request) {
    loop.cancel(request.retry)
    guard let target = endpoint(request.attempts.count, after: request.first) else {
      return finish(request, .failure(request.failure))
    }
    var response: [UInt8]?
    let handler = EtcdCall(
      message: { response = $0 },
      end: { [self] status, message in
        if request.done == nil { return }
        if status == .ok, let response {
          answeredLast = target
          return finish(request, .success(response))
        }
        request.failure = EtcdFailure(status: status, message: message)
        let mayRepeat = request.isHedged ? !request.failure.isFinal : request.failure.isOfLearner
        if mayRepeat, request.attempts.count < endpoints.count {
          attempt(request)
        } else if !mayRepeat || !request.isHedged {
          finish(request, .failure(request.failure))
        }
      })
    let call = open(request.method, request.frame, at: target, handler)
    call.halfClose()
    request.attempts.append((target, call))
    if request.isHedged { scheduleRepeat(of: request) }
  }

  private func scheduleRepeat(of request: Request) {
    let pause: Interval = hedging.pause(afterAttempts: request.attempts.count, at: endpoints.count)
    request.retry = loop.schedule(after: loop.stretch(pause)) { [self] in
      let open: Int = request.attempts.count(where: { !$0.call.isOver })
      let age: Interval = loop.now.monotonic - request.began
      if hedging.allowsRepeat(open: open, bytes: request.frame.count, age: age) {
        attempt(request)
      } else {
        scheduleRepeat(of: request)
      }
    }
  }

  /// Fails the request and closes the connections that stayed silent, which may be dead.
  private func expire(_ request: Request) {
    let silent = request.attempts.filter { !$0.call.isOver }
      .compactMap { connections.removeValue(forKey: $0.endpoint) }
    finish(request, .failure(request.failure))
    for connection in silent { connection.close() }
  }

  private func finish(_ request: Request, _ result: Result<[UInt8], EtcdFailure>) {
    guard let done = request.done else { return }
    request.done = nil
    loop.cancel(request.retry)
    loop.cancel(request.deadline)
    for attempt in request.attempts { attempt.call.cancel() }
    if case .failure(let failure) = result { lastFailure = failure.message }
    done(result)
  }
}

/// Passes the events of a gRPC call to closures.
final class EtcdCall: GrpcClientHandler {
  private let message: ([UInt8]) -> Void
  private let end: (GrpcStatus, String) -> Void

  init(message: @escaping ([UInt8]) -> Void, end: @escaping (GrpcStatus, String) -> Void) {
    self.message = message
    self.end = end
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    message(unsafe [UInt8](bytes))
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    end(status, message)
  }
}
