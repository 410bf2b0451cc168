import Http
import Loop

/// One GET of a text. Prints the answer and stops the loop.
final class Download: HttpStream, @unchecked Sendable {
  private var body: [UInt8] = []

  func start(_ path: String, _ endpoint: Endpoint, _ dialer: some HttpDialer, on loop: EventLoop) {
    let fields = [
      (":method", "GET"), (":scheme", "https"), (":path", path), (":authority", "\(endpoint)"),
    ]
    do {
      let session = try dialer.dial(
        endpoint, on: loop, owner: HttpOwner(), settings: HttpSettings())
      if !session.open(self, HeaderBlock(fields), end: true) { fail("no stream") }
    } catch {
      fail("\(error)")
    }
  }

  override func receiveHeaders(_ fields: HeaderFields) { say(fields[":status"] ?? "") }

  override func receiveData(_ bytes: UnsafeRawBufferPointer) {
    body += bytes
    consume(bytes.count)
  }

  override func receiveClosed(_ error: StreamError, transportLost: Bool) {
    if !isRemoteEnded { fail(transportLost ? session.closeReason : "reset (\(error.code))") }
    say(String(decoding: body, as: UTF8.self))
    session.loop.stop()
  }
}
