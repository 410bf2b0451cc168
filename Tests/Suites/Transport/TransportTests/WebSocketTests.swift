import Base
import Grpc
import Http
import Loop
import Report
import Synchronization
import Testing

@testable import WebSocket

/// `GrpcTests` and `GoawayTests` also run over WebSocket.
@Suite("WebSocket", .timeLimit(.minutes(5))) struct WebSocketTests {
  private func read(_ bytes: [UInt8], masked: Bool) throws -> [String] {
    var reader = FrameReader(expectsMask: masked, messageBytes: 8)
    var messages: [String] = []
    try bytes.withUnsafeBytes {
      var input = $0
      while let (opcode, payload) = try reader.next(&input) {
        messages.append("\(opcode) \(String(decoding: payload, as: UTF8.self))")
      }
    }
    return messages
  }

  @Test("The examples of RFC 6455 sections 1.3 and 5.7 hold") func examples() throws {
    #expect(ClientHandshake.proof(of: "dGhlIHNhbXBsZSBub25jZQ==") == "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=")
    let pong: [UInt8] = [0x8a, 0x85, 0x37, 0xfa, 0x21, 0x3d, 0x7f, 0x9f, 0x4d, 0x51, 0x58]
    #expect(try read(pong, masked: true) == ["pong Hello"])
    let fragments: [UInt8] = [0x02, 3, 0x48, 0x65, 0x6c, 0x89, 0, 0x80, 2, 0x6c, 0x6f]
    #expect(try read(fragments, masked: false) == ["ping ", "binary Hello"])
  }

  private static let badFrames: [([UInt8], UInt16)] = [
    ([0xc2, 0], 1002), ([0x83, 0], 1002), ([0x82, 0x80], 1002), ([0x80, 0], 1002),
    ([0x02, 0, 0x82, 0], 1002),
    ([0x09, 0], 1002), ([0x89, 126, 0, 126], 1002), ([0x81, 0], 1003),
    ([0x02, 1, 0, 0x80, 8], 1009),
    ([0x82, 127, 255, 255, 255, 255, 255, 255, 255, 255], 1009),
  ]

  @Test("A bad frame is refused by its header", arguments: badFrames)
  func badFrame(bytes: [UInt8], code: UInt16) {
    let fault = #expect(throws: WebSocketFault.self) { try read(bytes, masked: false) }
    #expect(fault?.code.rawValue == code)
  }

  @Test(
    "A hop that does not upgrade fails the call with its answer",
    arguments: [
      (
        "HTTP/1.1 426 No\r\ncontent-length: 9\r\n\r\n", "426: a proxy does not pass",
        FaultReason.upgradeRefused
      ),
      ("HTTP/1.1 100 Go\r\n\r\nHTTP/1.1 200 OK\r\n\r\n", "status 200", .upgradeRefused),
      ("HTTP/1.1 101 Yes\r\nupgrade: websocket\r\n\r\n", "not a valid handshake", .upgradeRefused),
      ("SSH-2.0\r\n", "not speak HTTP/1.1", .noSharedProtocol),
      ("\u{15}\u{3}\u{3}", "use https://", .tlsFailed),
    ])
  func refused(answer: String, words: String, reason: FaultReason) throws {
    let rig = try Rig()
    let server = try ScriptedServer(on: rig.loops[0], answer: Array(answer.utf8))
    let dialer = WebSocketDialer(authority: "relay.test:80", pathPrefix: "/a/b/")
    let client = try GrpcBlockingClient(server.listener.endpoint, dialer: dialer)
    let error = try #require(throws: GrpcError.self) { try client.unary("/t.T/Reverse", [1]) }
    #expect(error.reason == reason && error.message.contains(words), "\(error)")
    #expect(
      server.heard.withLock { $0[0] }.hasPrefix(
        "GET /a/b/v1/websocket HTTP/1.1\r\nHost: relay.test\r\n"))
  }

  @Test("Sockets that one loop accepts spread over all loops") func spread() throws {
    let rig = try Rig(loops: 2)
    let place = try rig.listen(.webSocket)
    let clients = try (0..<4).map { _ in try GrpcBlockingClient(place, dialer: WebSocketDialer()) }
    for client in clients { client.bidi("/t.T/Silent").send([1]) }
    #expect(poll { rig.held.withLock { $0.map(\.loop.index).sorted() } == [0, 0, 1, 1] })
  }

  @Test("Calls beyond the limit of a socket wait for their turn") func waiting() throws {
    let rig = try Rig()
    let client = try rig.serve(.webSocket)
    let calls = (0..<Limits.streamsPerConnection + 2).map { _ in client.bidi("/t.T/Silent") }
    let last = client.serverStream("/t.T/Reverse", [1, 2])
    #expect(poll { rig.held.withLock { $0.count } == Limits.streamsPerConnection })
    for call in calls.suffix(3).reversed() { call.cancel() }
    #expect(try last.next(timeout: .seconds(20)) == [2, 1])
    #expect(rig.held.withLock { $0.count } == Limits.streamsPerConnection)
  }

  @Test("Paused calls together hold no more than the socket's window, and lose nothing")
  func socketWindow() throws {
    let rig = try Rig()
    let client = try rig.serve(.webSocket)
    let calls = (0..<6).map { _ in client.bidi("/t.T/Paused") }
    for call in calls { call.send([UInt8](repeating: 1, count: 1 << 20)) }
    try #require(poll { rig.held.withLock { $0.count } == 6 })
    let held = rig.held.withLock { $0 }
    #expect(poll { rig.loops[0].call { held.map(\.unconsumed).reduce(0, +) } == 4 << 20 })
    rig.loops[0].post { for call in held { call.resumeReading() } }
    for call in calls { #expect(try call.next(timeout: .seconds(20))?.count == 1 << 20) }
  }

  @Test("A call that waits for credit can still end") func endWithoutCredit() throws {
    let rig = try Rig()
    let peer = try RawClient(rig, [Self.open("Silent")])
    try #require(poll { rig.held.withLock { $0.count } == 1 })
    let call = rig.held.withLock { $0[0] }
    rig.loops[0].post {
      for _ in 0..<2 { call.send(framed([UInt8](repeating: 0, count: (1 << 20) - 5))) }
    }
    #expect(poll { rig.loops[0].call { call.queuedBytes } == 1 << 20 })
    rig.loops[0].post { call.finish(.unavailable, discarding: true) }
    #expect(poll { peer.hasHeard("grpc-status: 14") })
  }

  private static func open(_ method: String, id: UInt32 = 1) -> [UInt8] {
    [1] + bigEndianBytes(id) + Array(":path: /t.T/\(method)\n".utf8)
  }

  private static let breaches: [String: [[UInt8]]] = [
    "wrong length": [[5, 0, 0, 0, 0]],
    "must increase": [open("Echo"), open("Echo")],
    "a field must be": [[1, 0, 0, 0, 1, 97, 10]],
    "follows the end": [open("Silent"), [3, 0, 0, 0, 1], [2, 0, 0, 0, 1, 0]],
    "credit": [open("Paused")]
      + repeatElement([2, 0, 0, 0, 1] + [UInt8](repeating: 0, count: 65_000), count: 17),
    "flood of resets": (1...5_000).map { open("Silent", id: $0) },
  ]

  @Test(
    "A client that breaks the protocol is told why, and so is the operator",
    arguments: breaches.keys.sorted())
  func breach(words: String) throws {
    let rig = try Rig()
    let peer = try RawClient(rig, try #require(Self.breaches[words]))
    #expect(poll { peer.hasHeard(words) && rig.server.sessionCount.load(ordering: .relaxed) == 0 })
    #expect(rig.onRejected.withLock { $0.count == 1 && $0[0].contains(words) })
  }

  @Test("A socket without a call is closed, and so is one that answers no ping") func silence()
    throws
  {
    var settings = HttpSettings()
    settings.headTimeout = .seconds(1)
    settings.keepalive = .milliseconds(50)
    settings.keepaliveTimeout = .milliseconds(50)
    settings.stallTimeout = .seconds(1)
    let rig = try Rig(settings: settings)
    let client = try rig.serve(.webSocket)
    let quiet = client.bidi("/t.T/Echo")
    let mute = try RawClient(rig, [])
    _ = try RawClient(rig, [Self.open("Silent")])
    #expect(
      poll {
        mute.hasHeard("no call in time") && rig.log.withLock { $0 } == ["closed connection lost"]
      })
    quiet.send([1])
    #expect(try quiet.next() == [1])
  }

  @Test("A cancelled HTTP/1.1 request says that it was sent, and calls nobody back")
  func cancelledRequest() throws {
    let rig = try Rig()
    let loop = rig.loops[0]
    let server = try ScriptedServer(on: loop, answer: [])
    let request = WebRequest(
      "GET", try #require(WebAddress("http://relay.test")), timeout: .seconds(60), answerBytes: 1)
    let exchange = LoopBound(WebExchange(request) { _ in rig.note("done") }, on: loop)
    loop.post { exchange.value.start(on: loop, wire: nil, at: server.listener.endpoint) }
    #expect(poll { server.heard.withLock { $0.first?.contains("host: relay.test") == true } })
    loop.post { exchange.value.cancel() }
    #expect(poll { server.listener.openCount.load(ordering: .relaxed) == 0 })
    #expect(loop.call { exchange.value.wasSent } == true && rig.log.withLock { $0.isEmpty })
  }
}

/// Opens a socket, sends fixed messages and answers nothing.
private final class RawClient: ConnectionDriver, @unchecked Sendable {
  private var messages: [[UInt8]]
  /// The last bytes from the server.
  private let heard = Lock<[UInt8]>([])

  init(_ rig: Rig, _ messages: [[UInt8]]) throws {
    self.messages = messages
    super.init()
    let place = try rig.listen(.webSocket)
    rig.loops[0].post { _ = try? Connection.dial(place, on: rig.loops[0], wire: nil, driver: self) }
  }

  func hasHeard(_ words: String) -> Bool { heard.withLock { $0.firstRange(of: words.utf8) != nil } }

  override func receiveOpened() {
    connection.output.append(
      utf8: ClientHandshake(authority: "localhost", path: "/v1/websocket").request)
  }

  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    let last = Array(bytes.suffix(200))
    heard.withLock { $0 = $0.suffix(200) + last }
    var writer = FrameWriter(masks: true)
    for message in exchange(&messages, with: []) {
      writer.write(.binary, count: message.count, to: &connection.output) {
        $0.copyBytes(from: message)
      }
    }
    connection.markDirty()
  }
}
