import Base
import Glibc
import Http
import Loop

/// Joins one HTTP/2 connection to an HTTP/3 connection of its own, so that clients which speak only HTTP/2 test a server's
/// HTTP/3. Fields, bodies, flow control, resets, GOAWAY and the end of a connection cross unchanged.
final class Bridge: HttpOwner, @unchecked Sendable {
  private var near: Http2Session?
  private var far: HttpSession?
  /// The file that shows a test that its calls took this way; nil once it is made.
  private var mark: String?

  init(to server: Endpoint, _ dialer: some HttpDialer, on loop: EventLoop, mark: String) {
    self.mark = mark
    super.init()
    near = Http2Session(isServer: true, owner: self)
    do {
      far = try dialer.dial(server, on: loop, owner: self, settings: HttpSettings())
    } catch {
      fail("\(error)")
    }
    watchForGoaway(on: loop)
  }

  func makeDriver() -> ConnectionDriver { near!.makeDriver() }

  private func watchForGoaway(on loop: EventLoop) {
    loop.schedule(after: .milliseconds(20)) { [self] in
      if far?.isUsable == true { watchForGoaway(on: loop) } else { near?.drain() }
    }
  }

  override func makeStream(on session: HttpSession) -> HttpStream { Crossing(self) }

  override func receiveClosed(_ session: HttpSession, reason: String) {
    if session === near {
      near = nil
      far.take()?.close(reason)
    } else {
      far = nil
      // After an orderly end, answers may still be on their way to the client.
      if session.isLeft { near?.drain() } else { near?.close(reason) }
    }
  }

  fileprivate func forward(_ request: Crossing, _ fields: HeaderFields) {
    let call = Crossing(self)
    guard far?.open(call, HeaderBlock(fields.list), end: false) == true else {
      return request.reset(.refusedStream)
    }
    request.twin = call
    call.twin = request
  }

  fileprivate func noteAnswer() {
    if let path = mark.take() { close(creat(path, 0o600)) }
  }
}

/// A stream on either side of a bridge. Its input is its twin's output.
private final class Crossing: HttpStream, @unchecked Sendable {
  var twin: Crossing?
  private let bridge: Bridge

  init(_ bridge: Bridge) { self.bridge = bridge }

  override func receiveHeaders(_ fields: HeaderFields) {
    if session.isServer { return bridge.forward(self, fields) }
    bridge.noteAnswer()
    twin?.submitResponse(HeaderBlock(fields.list), end: fields.contains("grpc-status"))
  }

  override func receiveData(_ bytes: UnsafeRawBufferPointer) {
    if let twin, twin.isOpen { twin.enqueue(Bytes(bytes)) } else { consume(bytes.count) }
  }

  override func receiveDrained(_ bytes: Int) { twin?.consume(bytes) }

  override func receiveTrailers(_ fields: HeaderFields) {
    twin?.endOutput(trailers: HeaderBlock(fields.list))
  }

  override func receiveEnd() { twin?.endOutput() }

  override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    guard let twin = twin.take() else { return }
    twin.twin = nil
    twin.consume(twin.unconsumed)
    let isAnswered = isRemoteEnded && twin.isOpen && twin.session.isServer
    if !isAnswered, !transportLost { twin.reset(error == .none ? .cancel : error) }
  }
}
