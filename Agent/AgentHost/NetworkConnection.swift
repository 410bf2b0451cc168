internal import AgentBase
internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import RelayAccess

/// Carries requests of the token API over one version of HTTP.
protocol RequestClient: AnyObject {
  typealias Done = (Result<HttpAnswer, HttpFailure>) -> Void

  func send(_ request: ApiRequest, _ done: @escaping Done) -> Cancellation
  var pendingStep: String? { get }
  /// Fails the open requests before it returns.
  func close()
}

/// The clients of one place and one carrier. Belongs to its loop.
final class NetworkConnection: HostConnection {
  private let dial: DialSettings
  private let signIn: SignInConnection
  private let loop: EventLoop
  /// Why every call fails.
  private var failure: String?
  private var grpc: GrpcClient?
  private var requests: (any RequestClient)?
  private weak var lastCall: GrpcClientCall?

  init(_ dial: DialSettings, _ signIn: SignInConnection, on loop: EventLoop, failure: String? = nil)
  {
    self.dial = dial
    self.signIn = signIn
    self.loop = loop
    self.failure = failure
  }

  func open(_ path: String, metadata: [(String, String)], _ receiver: any RpcReceiver)
    -> any HostStream
  {
    let stream = NetworkStream(receiver)
    if let failure {
      _ = loop.soon { stream.end(RpcEnd(.unavailable, failure)) }
      return stream
    }
    stream.call = grpcClient().call(path, metadata: metadata, stream)
    lastCall = stream.call
    return stream
  }

  func connectAhead() {
    if failure == nil { grpcClient().connectAhead() }
  }

  private func grpcClient() -> GrpcClient {
    let client: GrpcClient = grpc ?? dial.makeGrpcClient(on: loop, http2: signIn.dialer(for: dial))
    grpc = client
    return client
  }

  func send(_ request: ApiRequest, _ done: @escaping RequestClient.Done) -> Cancellation {
    if let failure { return loop.soon { done(.failure(HttpFailure(failure, wasSent: false))) } }
    let client = requests ?? makeRequestClient()
    requests = client
    var request = request
    request.headers.append(("user-agent", "posthouse"))
    return client.send(request, done)
  }

  private func makeRequestClient() -> any RequestClient {
    if dial.carrier == .websocket { return Http1Requests(dial, on: loop) }
    return signIn.makeRequestClient(for: dial, on: loop)
  }

  var pendingStep: String? {
    guard let lastCall, lastCall.isOpen else { return requests?.pendingStep }
    return lastCall.session?.connection?.timeoutReason
  }

  /// The core may call this from a callback of the very connection, so the sockets close a moment later.
  func close() {
    failure = "closed here"
    _ = loop.soon { [self] in
      grpc.take()?.close()
      requests.take()?.close()
    }
  }
}

/// Passes the events of a gRPC call to the core.
private final class NetworkStream: HostStream, GrpcClientHandler {
  var call: GrpcClientCall?
  private var receiver: (any RpcReceiver)?

  init(_ receiver: any RpcReceiver) { self.receiver = receiver }

  func send(_ frame: Bytes) { call?.send(frame) }
  func halfClose() { call?.halfClose() }
  func pauseReading() { call?.pauseReading() }
  func resumeReading() { call?.resumeReading() }
  func trailer(_ name: String) -> String? { call?.trailers[name] }

  func cancel() {
    receiver = nil
    call?.cancel()
  }

  func end(_ end: RpcEnd) { receiver.take()?.receiveEnd(end) }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    receiver?.receiveMessage(bytes)
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    let ending = RpcEnd(status, message, code: call.trailers["posthouse-code"], reason: call.reason)
    end(ending.with(httpStatus: call.httpStatus))
  }
}

extension EventLoop {
  /// Runs the work once the present callback has returned.
  func soon(_ work: @escaping () -> Void) -> Cancellation {
    let timer = schedule(after: .seconds(0), work)
    return Cancellation { self.cancel(timer) }
  }
}
