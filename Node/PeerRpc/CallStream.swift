import Grpc
import Http
import NodeCore

// Calls of one method between two nodes on one bidirectional stream. A request is a message, and so is its answer; answers come
// in the order of their requests, and a fault ends the stream. That spares each call three header blocks and a packet. Version
// 0.1.0 accepts one call at a time.
//
// A message of one zero byte, which is no valid protobuf, says that a request is still arriving. It goes only to a caller that
// has asked for it.

/// The called node's end of a stream of calls.
final class CallStreamServer: GrpcHandler {
  typealias Serve = (GrpcCall, [UInt8], @escaping GrpcServer.Reply<[UInt8]>) -> Void
  /// More calls than a follower's window has.
  private static let mostCalls = 16
  /// The pause between reports of progress: less than that between heartbeats.
  private static let progressPause: Interval = .milliseconds(200)
  private let serve: Serve
  private let onArriving: (GrpcCall) -> Void
  /// The time of the next such report; nil: no long request is arriving.
  private var progressDue: Instant?
  /// One place for each request whose answer is not sent, oldest first.
  private var results: [Result<[UInt8], Fault>?] = []
  private var answered = 0
  var owesAnswer: Bool { !results.isEmpty }

  init(_ serve: @escaping Serve, onArriving: @escaping (GrpcCall) -> Void) {
    self.serve = serve
    self.onArriving = onArriving
  }

  func receiveBuffered(on call: GrpcCall) {
    let now: Instant = call.loop.now.monotonic
    guard now >= progressDue ?? now else { return }
    onArriving(call)
    let isSlow: Bool = exchange(&progressDue, with: now + Self.progressPause) != nil
    if isSlow, !call.isFinished, call.metadata(CallStream.progressField) != nil {
      call.send(framed([UInt8(0)]))
    }
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    progressDue = nil
    if results.count == Self.mostCalls {
      return call.finish(Fault(.badRequest, "too many requests wait for their answers"))
    }
    let number = answered + results.count
    results.append(nil)
    call.connection?.answerFollows = true
    serve(call, unsafe [UInt8](bytes)) { [self] result in
      results[number - answered] = result
      while let next = results.first ?? nil {
        results.removeFirst()
        answered += 1
        switch next {
        case .success(let answer): if !call.isFinished { call.send(framed(answer)) }
        case .failure(let fault): if !call.isFinished { call.finish(fault) }
        }
      }
      if call.isRemoteEnded, !owesAnswer, !call.isFinished { call.finish(.ok) }
    }
  }

  func receiveHalfClose(on call: GrpcCall) { if !owesAnswer { call.finish(.ok) } }
  func receiveClosed(on call: GrpcCall) {}
}

/// The calling node's end of a stream of calls.
final class CallStream: GrpcClientHandler {
  typealias Done = (Result<[UInt8], Fault>) -> Void
  fileprivate static let progressField: String = "posthouse-progress"
  /// nil: the stream has ended.
  private var call: GrpcClientCall?
  /// The calls without an answer, oldest first.
  private var waiting: [Done] = []
  /// The time since which calls have waited without a message from the called node.
  private var silentSince: Instant = .zero
  /// Set while calls wait, and a little longer.
  private var timer: TimerID?
  /// The timeout of the newest call.
  private var timeout = Interval(nanoseconds: 0)
  private let onProgress: () -> Void

  init(_ path: String, on client: GrpcClient, onProgress: @escaping () -> Void) {
    self.onProgress = onProgress
    call = client.call(
      path, metadata: [(Self.progressField, "1")],
      limits: GrpcLimits(messageBytes: Limits.clusterCallBytes), self)
  }

  /// Whether the stream takes a request: it is open, and the called node is not leaving.
  var isReady: Bool {
    guard let call, call.isOpen else { return false }
    return call.session?.isUsable == true
  }

  /// Sends a request over a new or ready stream. `done` is called once, never before this returns.
  /// All calls fail after `timeout` without an answer or progress.
  func ask(_ frame: Bytes, timeout: Interval, _ done: @escaping Done) {
    guard let call else { invariantFailure("the stream accepts no request") }
    if waiting.isEmpty { silentSince = call.loop.now.monotonic }
    waiting.append(done)
    if exchange(&self.timeout, with: timeout) > timeout, let late = timer.take() {
      call.loop.cancel(late)
    }
    if timer == nil { watch(call) }
    call.send(frame)
  }

  private func watch(_ call: GrpcClientCall) {
    timer = call.loop.schedule(after: silentSince + timeout - call.loop.now.monotonic) { [self] in
      timer = nil
      if waiting.isEmpty { return }
      if call.loop.now.monotonic < silentSince + timeout { return watch(call) }
      let late: [Done] = takeAll(on: call)
      call.cancel()
      for done in late {
        done(.failure(Fault(.deadlineExceeded, "the deadline of the call passed")))
      }
    }
  }

  /// Ends the stream after the answers that are under way.
  func end() { call?.halfClose() }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    if waiting.isEmpty { return }
    silentSince = call.loop.now.monotonic
    if bytes.count == 1, unsafe bytes[0] == 0 { return onProgress() }
    let done: Done = waiting.removeFirst()
    // The called node sends nothing but answers, so no acknowledgement is urgent.
    call.session.connection?.answerFollows = true
    done(.success(unsafe [UInt8](bytes)))
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    let fault = PeerAnswer.fault(status, message, of: call)
    for done in takeAll(on: call) { done(.failure(fault)) }
  }

  private func takeAll(on ended: GrpcClientCall) -> [Done] {
    call = nil
    if let timer = timer.take() { ended.loop.cancel(timer) }
    return exchange(&waiting, with: [])
  }
}
