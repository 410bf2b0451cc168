import Base
import Grpc
import Http
import Loop
import Report
import Testing

/// HPACK's table (RFC 7541 section 4.2) as HAProxy, nginx and .NET use it: they never announce another size than 4,096.
@Suite("The table of a peer's header fields", .timeLimit(.minutes(10))) struct HeaderTableTests {
  @Test(
    "stays as it is, so that a second call may name the fields of the first by their places",
    arguments: [("x-permission1", false), ("authorization", false), ("authorization", true)])
  func secondCall(field: String, overHttp: Bool) throws {
    let rig = try Rig()
    let web = HttpServer(loops: rig.loops) { _ in PathHandler() }
    defer { withExtendedLifetime(rig) {} }
    let place = Endpoint.tcp(host: "127.0.0.1", port: 0)
    let endpoint =
      overHttp ? try web.listen(place).endpoint : try rig.server.listen(place).endpoint
    let loop = try EventLoop.start(index: 8, name: "raw")
    defer { loop.stop() }
    let client = TwoCalls(field, type: overHttp ? "text/plain" : "application/grpc")
    loop.post { _ = try? Connection.dial(endpoint, on: loop, wire: nil, driver: client) }
    #expect(poll { client.seen.withLock { $0.answered == [1, 3] || $0.goaway != nil } })
    client.seen.withLock { seen in
      #expect(seen.goaway == nil)
      #expect(seen.answered == [1, 3])
      #expect(seen.tableSizes.allSatisfy { $0 == 4_096 }, "\(seen.tableSizes)")
    }
  }
}

/// Answers with the path it was asked for.
final class PathHandler: HttpHandler {
  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    responder.respond(HttpResponse(status: 200, body: Array(request.path.utf8)))
  }
}

/// Makes a call, acknowledges the SETTINGS it got meanwhile, and makes the same call again.
private final class TwoCalls: ConnectionDriver, @unchecked Sendable {
  struct Seen {
    var tableSizes: [Int] = []
    var answered: [Int] = []
    var goaway: Int?
  }
  let seen = Lock(Seen())
  private var bytes: [UInt8] = []
  private let field: String
  private let type: String

  init(_ field: String, type: String) {
    self.field = field
    self.type = type
  }

  override func receiveOpened() {
    connection.output.append(RawFrames.preface + RawFrames.frame(RawFrames.Kind.settings, 0, 0))
    let block =
      RawFrames.indexed(":method", "POST") + RawFrames.indexed(":scheme", "http")
      + RawFrames.indexed(":path", "/t.T/Refused") + RawFrames.indexed(":authority", "a")
      + RawFrames.indexed("content-type", type) + RawFrames.indexed(field, "Bearer secret")
    // The flags: END_HEADERS and END_STREAM.
    connection.output.append(RawFrames.frame(RawFrames.Kind.headers, 5, 1, block))
    connection.markDirty()
  }

  override func receiveBytes(_ more: UnsafeRawBufferPointer) {
    bytes += more
    for frame in RawFrames.take(&bytes) {
      switch frame.kind {
      case RawFrames.Kind.settings where frame.flags == 0:
        note(settings: frame.body)
        connection.output.append(RawFrames.frame(RawFrames.Kind.settings, 1, 0))
      case RawFrames.Kind.headers:
        seen.withLock { $0.answered.append(frame.stream) }
        // Once more than it was sent any, as some do.
        connection.output.append(RawFrames.frame(RawFrames.Kind.settings, 1, 0))
        // The newest entry has place 62, the first of the six 67 (RFC 7541 section 2.3.3).
        let block = (62...67).reversed().map { 0x80 | UInt8($0) }
        if frame.stream == 1 {
          connection.output.append(RawFrames.frame(RawFrames.Kind.headers, 5, 3, block))
        }
      case RawFrames.Kind.goaway:
        seen.withLock { $0.goaway = Int(bigEndianBytes: frame.body[4..<8]) }
      default: break
      }
    }
    connection.markDirty()
  }

  private func note(settings: [UInt8]) {
    for at in stride(from: 0, to: settings.count, by: 6)
    where Int(bigEndianBytes: settings[at..<(at + 2)]) == 1 {
      seen.withLock { $0.tableSizes.append(Int(bigEndianBytes: settings[(at + 2)..<(at + 6)])) }
    }
  }
}
