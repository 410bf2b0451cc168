import Grpc
import Http
import NodeCore

// Calls of one method between two nodes on one bidirectional stream. A request is a message, and so is its answer; answers come
// in the order of their requests, and a fault ends the stream. That spares each call three header blocks and a packet. Version
// 0.1.0 accepts one call at a time.

/// The called node's end of a stream of calls.
final class CallStreamServer: GrpcHandler {
  typealias Serve = (GrpcCall, [UInt8], @escaping GrpcServer.Reply<[UInt8]>) -> Void
  /// More calls than a follower's window has.
  private static let mostCalls = 16
  private let serve: Serve
  /// One place for each request whose answer is not sent, oldest first.
  private var results: [Result<[UInt8], Fault>?] = []
  private var answered = 0
  var owesAnswer: Bool { !results.isEmpty }

  init(_ serve: @escaping Serve) { self.serve = serve }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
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
  /// nil: the stream has ended.
  private var call: GrpcClientCall?
  /// The calls without an answer, oldest first.
  private var waiting: [(done: Done, deadline: TimerID)] = []

  init(_ path: String, on client: GrpcClient) {
    call = client.call(path, limits: GrpcLimits(messageBytes: Limits.clusterCallBytes), self)
  }

  /// Whether the stream takes a request: it is open, and the called node is not leaving.
  var isReady: Bool {
    guard let call, call.isOpen else { return false }
    return call.session?.isUsable == true
  }

  /// Sends a request over a new or ready stream. `done` is called once, never before this returns.
  func ask(_ request: [UInt8], timeout: Interval, _ done: @escaping Done) {
    guard let call else { invariantFailure("the stream accepts no request") }
    let deadline = call.loop.schedule(after: timeout) { [self] in
      let late = takeAll(on: call)
      call.cancel()
      for done in late {
        done(.failure(Fault(.deadlineExceeded, "the deadline of the call passed")))
      }
    }
    waiting.append((done, deadline))
    call.send(framed(request))
  }

  /// Ends the stream after the answers that are under way.
  func end() { call?.halfClose() }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    if waiting.isEmpty { return }
    let (done, deadline) = waiting.removeFirst()
    call.loop.cancel(deadline)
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
    for one in waiting { ended.loop.cancel(one.deadline) }
    return exchange(&waiting, with: []).map(\.done)
  }
}
