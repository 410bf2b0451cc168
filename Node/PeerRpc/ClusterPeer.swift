import Grpc
import Http
import NodeCore
import Tls

/// The connection over which `ClusterCalls` asks one other node. On the loop of these calls.
final class ClusterPeer: @unchecked Sendable {
  typealias Done = @Sendable (Result<[UInt8], Fault>, NodeID?) -> Void
  let address: HostPort
  private let client: GrpcClient
  private let loop: EventLoop
  private var underWay = 0
  /// The number of calls in a row that got no answer; those that ran side by side count once.
  private var silent = 0
  private var lastSilence = Instant.zero
  /// Carries the calls of `ClusterCalls.streamed`.
  private var stream: CallStream?
  /// Hears that a request on that stream is still arriving.
  var onProgress: () -> Void = {}
  /// The node's version takes these calls only one by one.
  private var lacksStreams = false
  /// Carries the calls of `ClusterCalls.bulk`, and connects with the first; nil: this is that connection.
  private let bulk: ClusterPeer?

  /// `expecting` nil: whichever node of the cluster answers.
  init(
    _ address: HostPort, _ expecting: NodeID?, _ tls: ClusterTlsContext, _ loop: EventLoop,
    serverName: String? = nil, isBulk: Bool = false
  ) {
    self.address = address
    self.loop = loop
    bulk = isBulk ? nil : ClusterPeer(address, expecting, tls, loop, isBulk: true)
    var settings = Http2Settings()
    settings.keepalive = .seconds(10)
    settings.keepaliveTimeout = .seconds(5)
    settings.stallTimeout = .seconds(10)
    client = GrpcClient(
      loop: loop, endpoint: .tcp(host: address.host, port: address.port),
      tls: { _ in tls.makeClientWire(expecting: expecting, serverName: serverName) },
      settings: settings)
    if isBulk { client.closesWhenIdleFor = .seconds(10) }
  }

  /// `request` has its gRPC prefix.
  func ask(_ method: String, _ request: Bytes, _ timeout: Interval, _ done: @escaping Done) {
    if let bulk, ClusterCalls.bulk.contains(method) {
      return bulk.ask(method, request, timeout, done)
    }
    if underWay >= Limits.clusterCalls {
      return done(.failure(Fault(.unavailable, "too many calls wait for \(address)")), nil)
    }
    let size: Int = request.count - GrpcFrame.prefixBytes
    if size > Limits.clusterCallBytes {
      return done(.failure(Fault(.tooLarge, "a call of \(size) bytes")), nil)
    }
    underWay += 1
    let timeout: Interval =
      loop.slowdown > 1 && ClusterCalls.stretched.contains(method) ? loop.stretch(timeout) : timeout
    let began = loop.now.monotonic
    func finish(_ result: Result<[UInt8], Fault>, _ node: NodeID?) {
      underWay -= 1
      receive(result, began)
      done(result, node)
    }
    guard method == ClusterCalls.streamed, !lacksStreams else {
      return askOnce(method, request, timeout, finish)
    }
    readyStream().ask(request, timeout: timeout) { [self] result in
      guard case .failure(let fault) = result, fault.code == .unimplemented else {
        return finish(result, nil)
      }
      lacksStreams = true
      askOnce(method, request, timeout, finish)
    }
  }

  private func askOnce(
    _ method: String, _ request: Bytes, _ timeout: Interval,
    _ done: @escaping (Result<[UInt8], Fault>, NodeID?) -> Void
  ) {
    let answer = PeerAnswer(done)
    let call: GrpcClientCall = client.ask(
      ClusterCalls.prefix + method, request, timeout: max(timeout, CallDeadline.longest),
      limits: GrpcLimits(messageBytes: Limits.clusterCallBytes), answer)
    call.share = method
    answer.watch(call, CallDeadline(timeout: timeout), countsConnection: bulk == nil)
  }

  private func readyStream() -> CallStream {
    if let stream, stream.isReady { return stream }
    stream?.end()
    let next = CallStream(ClusterCalls.streamPath, on: client, onProgress: onProgress)
    stream = next
    return next
  }

  /// A connection over which nothing comes back may be dead without anybody saying so.
  private func receive(_ result: Result<[UInt8], Fault>, _ began: Instant) {
    // The node may come back as another version.
    if case .failure(let fault) = result, fault.code == .unreachable { lacksStreams = false }
    guard case .failure(let fault) = result, fault.code == .deadlineExceeded else {
      silent = 0
      return
    }
    guard began >= lastSilence else { return }
    silent += 1
    lastSilence = loop.now.monotonic
    if silent >= Limits.clusterSilentCalls {
      silent = 0
      client.closeUnlessSlow()
    }
  }

  func close() {
    client.close()
    bulk?.close()
  }

  func drain() {
    stream.take()?.end()
    client.drain()
    bulk?.drain()
  }
}

/// Hears the one answer of a call.
final class PeerAnswer: GrpcClientHandler {
  private var answer: [UInt8]?
  private var node: NodeID?
  private var timer = TimerID.none
  /// Set when the deadline has passed.
  private var lateness: Fault?
  private let done: (Result<[UInt8], Fault>, NodeID?) -> Void
  init(_ done: @escaping (Result<[UInt8], Fault>, NodeID?) -> Void) { self.done = done }

  /// Ends the call at its deadline. `countsConnection`: the call may wait behind others, whose bytes defer the deadline too.
  func watch(_ call: GrpcClientCall, _ deadline: CallDeadline, countsConnection: Bool) {
    if call.isOver { return }
    timer = call.loop.schedule(after: deadline.pause) { [self] in
      let socket: Connection? = call.isOpen ? call.session?.connection : nil
      let moved: Int = countsConnection ? socket?.transferredBytes ?? 0 : call.movedBytes
      var next: CallDeadline = deadline
      guard next.hasPassed(movedBytes: moved) else {
        return watch(call, next, countsConnection: countsConnection)
      }
      let step: String = socket?.timeoutReason.map { ": \($0)" } ?? ""
      lateness = Fault(.deadlineExceeded, "the deadline of the call passed" + step)
      call.cancel()
    }
  }

  func receiveHeaders(on call: GrpcClientCall) { node = call.peerNode?.node }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    node = call.peerNode?.node
    answer = unsafe [UInt8](bytes)
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    call.loop.cancel(timer)
    if status == .ok, let answer {
      done(.success(answer), node)
      return
    }
    done(.failure(lateness ?? PeerAnswer.fault(status, message, of: call)), node)
  }

  /// The node's own fault, or what kept its answer away.
  static func fault(_ status: GrpcStatus, _ message: String, of call: GrpcClientCall) -> Fault {
    var fault = fault(status, message, call.trailers["posthouse-code"])
    fault.reason = call.reason
    return fault
  }

  private static func fault(_ status: GrpcStatus, _ message: String, _ code: String?) -> Fault {
    if let code = code.flatMap({ FaultCode(rawValue: $0) }) { return fault(code, message) }
    return switch status {
    case .ok: Fault(.internal, "no answer in it")
    case .unavailable: Fault(.unreachable, message)
    case .deadlineExceeded: Fault(.deadlineExceeded, message)
    case .unimplemented: Fault(.unimplemented, message)
    case .resourceExhausted: fault(.tooLarge, message)
    case .permissionDenied, .unauthenticated: Fault(.forbidden, message)
    default: Fault(.internal, "\(status): \(message)")
    }
  }

  /// The text may name the code, too.
  private static func fault(_ code: FaultCode, _ message: String) -> Fault {
    let prefix = code.rawValue + ": "
    return Fault(
      code, message.hasPrefix(prefix) ? String(message.dropFirst(prefix.count)) : message)
  }
}
