import Base
import Grpc
import Http
import Loop

// Calls of one method between two nodes, one after the other on one bidirectional stream. A request is a message, and so is its
// answer; a fault ends the stream. That spares each call three header blocks and a packet.

/// The called node's end of a stream of calls.
final class CallStreamServer: GrpcHandler {
  typealias Serve = (GrpcCall, [UInt8], @escaping GrpcServer.Reply<[UInt8]>) -> Void
  private let serve: Serve
  private(set) var owesAnswer = false

  init(_ serve: @escaping Serve) { self.serve = serve }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    if owesAnswer { return call.finish(Fault(.badRequest, "the last request is not answered yet")) }
    owesAnswer = true
    call.connection?.answerFollows = true
    serve(call, unsafe [UInt8](bytes)) { [self] result in
      owesAnswer = false
      switch result {
      case .success(let answer):
        call.send(framed(answer))
        if call.isRemoteEnded { call.finish(.ok) }
      case .failure(let fault): call.finish(fault)
      }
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
  private var done: Done?
  private var deadline = TimerID.none

  init(_ path: String, on client: GrpcClient) {
    call = client.call(path, limits: GrpcLimits(messageBytes: Limits.clusterCallBytes), self)
  }

  /// Whether the stream takes a request: no other is under way, and the called node is not leaving.
  var isReady: Bool {
    guard let call, done == nil, call.isOpen else { return false }
    return call.session?.isUsable == true
  }

  /// Sends a request over a new or ready stream. `done` is called once, never before this returns.
  func ask(_ request: [UInt8], timeout: Interval, _ done: @escaping Done) {
    guard let call, self.done == nil else { preconditionFailure("the stream takes no request") }
    self.done = done
    deadline = call.loop.schedule(after: timeout) { [self] in
      let done = self.done.take()
      call.cancel()
      done?(.failure(Fault(.deadlineExceeded, "the deadline of the call passed")))
    }
    call.send(framed(request))
  }

  /// Ends the stream after the answer that is under way.
  func end() { call?.halfClose() }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    call.loop.cancel(deadline)
    // The called node sends nothing before the next request, so no acknowledgement is urgent.
    call.session.connection?.answerFollows = true
    done.take()?(.success(unsafe [UInt8](bytes)))
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    self.call = nil
    call.loop.cancel(deadline)
    done.take()?(.failure(PeerAnswer.fault(status, message, call.trailers["posthouse-code"])))
  }
}
