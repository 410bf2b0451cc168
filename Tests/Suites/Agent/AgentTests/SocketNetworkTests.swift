import AgentBase
import Base
import BaseCrypto
import SocketNetwork
import Testing
import WebSocket
import WebSocketWire

@testable import RelayAccess

/// With other tests, this suite proves the following. The WebAssembly module treats CA files, forward proxies and wrong
/// ports as the native library does.
@Suite("The network over a host's byte sockets", .timeLimit(.minutes(5)))
struct SocketNetworkTests {
  private let large = Bytes([UInt8](repeating: 0, count: 2 << 20))

  @Test(
    "An answer ends by its length, its last chunk or the end of the stream",
    arguments: [
      "Content-Length: 2\r\n\r\nok", "Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
      "\r\nok",
    ])
  func answers(rest: String) throws {
    let scene = try SocketScene()
    scene.request()
    #expect(scene.accept().hasPrefix("GET /v1/ HTTP/1.1\r\nhost: node:1\r\n"))
    for byte in "HTTP/1.1 103 Soon\r\n\r\nHTTP/1.1 200 OK\r\nRetry-After: 3\r\n\(rest)".utf8 {
      scene.say([byte])
    }
    #expect((scene.answer == nil) == (rest == "\r\nok"))
    scene.socket?.receiveClosed(failure: nil, reason: nil)
    #expect(scene.answer?.body == Array("ok".utf8) && scene.answer?.retryAfter == 3)
    #expect(scene.sockets.isEmpty && scene.clock.isIdle)
  }

  @Test("A failure says whether the request was sent, and a final status needs no body")
  func failures() throws {
    let scene = try SocketScene()
    scene.request()
    scene.socket?.receiveClosed(failure: "Connection refused", reason: nil)
    #expect(
      scene.failure?.text == "connecting to node:1: Connection refused"
        && scene.failure?.wasSent == false)
    scene.request()
    scene.accept()
    scene.say("HTTP/1.1 200 OK\r\n\r\ncut")
    scene.socket?.receiveClosed(failure: "reset", reason: nil)
    #expect(scene.failure?.text == "connection lost" && scene.failure?.wasSent == true)
    scene.request()
    scene.accept()
    scene.say("HTTP/1.1 400 No\r\nContent-Length: 9\r\n\r\n")
    #expect(scene.answer?.status == 400)
  }

  @Test("TLS starts in the proxy's tunnel, and each step has its words")
  func tunnel() throws {
    let scene = try SocketScene("https://node.:1", variables: ["HTTPS_PROXY": "me:secret@proxy:8"])
    scene.request()
    #expect(scene.dials == ["proxy 8"] && scene.tls == nil)
    #expect(
      scene.connection.pendingStep
        == "the proxy for node.:1 is unreachable: connecting to proxy:8: timed out")
    #expect(scene.accept().includes("Proxy-Authorization: Basic bWU6c2VjcmV0\r\n"))
    #expect(
      scene.connection.pendingStep == "connecting to node.:1 through the proxy proxy:8: timed out")
    scene.say("HTTP/1.1 200 OK\r\n\r\n")
    #expect(scene.tls?.name == "node" && scene.written().isEmpty)
    scene.clock.run(10_000)
    #expect(scene.failure?.text == "TLS: the handshake timed out")
    scene.request()
    scene.accept()
    scene.say("HTTP/1.1 200 OK\r\n\r\nHTTP/1.1 204 Forged\r\n\r\n")
    #expect(scene.answer == nil && scene.failure?.reason == .notTls)
  }

  @Test("A refused upgrade blames the carrier, unless the node is down", arguments: [404, 502])
  func refusal(status: Int) throws {
    let scene = try SocketScene("http://node:1/relay")
    let call = scene.call()
    #expect(scene.accept().hasPrefix("GET /relay/v1/websocket "))
    scene.say("HTTP/1.1 \(status) No\r\n\r\n")
    #expect(
      call.end?.status == .unavailable
        && call.end?.reason == (status == 404 ? .upgradeRefused : nil))
  }

  @Test("Calls take turns in one write, within their own credit and the socket's")
  func credit() throws {
    let scene = try SocketScene()
    for _ in 1...5 { scene.call().stream.send(large) }
    scene.upgrade()
    #expect(scene.writes.count == 1)
    let data = try scene.envelopes().filter { $0.head.kind == .data }
    #expect(data.prefix(7).map(\.head.call) == [1, 2, 3, 4, 5, 1, 2])
    #expect(data.map(\.bytes).reduce(0, +) == 4 << 20)
    #expect(scene.controls.count == 64, "pings show that a slow link moves")
    scene.say(.window, 0, number: .max)
    #expect(try scene.dataBytes() == 1 << 20)
    scene.say(.window, 2, number: 7)
    #expect(try scene.dataBytes() == 7)
  }

  @Test("A part of a message returns credit, and a paused call holds its messages and its end")
  func reading() throws {
    let scene = try SocketScene()
    let call = scene.call()
    scene.upgrade()
    scene.say(.data, 1, [0] + bigEndianBytes(UInt32(300_001)))
    for _ in 1...5 { scene.say(.data, 1, [UInt8](repeating: 1, count: 60_000)) }
    #expect(try scene.envelopes().last?.head == CallEnvelope(.window, call: 1, number: 300_005))
    call.stream.pauseReading()
    scene.say(.data, 1, [1])
    scene.say(
      .end, 1, Array("grpc-status: 7\ngrpc-message: a%20b\nposthouse-code: forbidden\n".utf8))
    #expect(call.messages.isEmpty && call.end == nil)
    call.stream.resumeReading()
    #expect(call.messages.map(\.count) == [300_001])
    #expect(
      call.end?.status == .permissionDenied && call.end?.message == "a b"
        && call.end?.code == "forbidden")
  }

  @Test("An answer over the limit ends its call, and a queue over its bound ends the socket")
  func bounds() throws {
    let scene = try SocketScene()
    let calls = [scene.call(), scene.call()]
    scene.upgrade()
    scene.say(.data, 1, [0, 255, 255, 255, 255])
    #expect(calls.map(\.end?.status) == [.resourceExhausted, nil])
    #expect(try scene.envelopes().last?.head == CallEnvelope(.reset, call: 1, number: 8))
    for _ in 1...64 { calls[1].stream.send(large) }
    scene.clock.run(0)
    #expect(calls[1].end?.message == "WebSocket: the node gives no credit")
  }

  @Test("After GOAWAY the accepted calls go on, and new ones take another socket")
  func goaway() throws {
    let scene = try SocketScene()
    let calls = [scene.call(), scene.call()]
    scene.upgrade()
    scene.say(.goaway, 1)
    _ = scene.call()
    scene.clock.run(0)
    #expect(calls.map(\.end?.status) == [nil, .unavailable] && scene.sockets.count == 2)
    calls[0].stream.cancel()
    scene.clock.run(0)
    #expect(Array(scene.sockets.keys) == [2] && calls[0].end == nil)
  }

  @Test("A silent node gets a ping and is given up, and an idle socket closes")
  func timeouts() throws {
    let scene = try SocketScene(idle: .seconds(1))
    let call = scene.call()
    scene.upgrade()
    scene.clock.run(5_000)
    scene.say([0x89, 0])
    scene.clock.run(9_999)
    try scene.envelopes()
    #expect(scene.controls == [.ping, .pong, .ping] && call.end == nil)
    scene.clock.run(1)
    #expect(call.end?.message == "no answer to a keepalive ping")
    scene.call().stream.cancel()
    scene.upgrade()
    scene.clock.run(5_000)
    #expect(scene.dials.count == 2 && scene.sockets.isEmpty)
  }

  @Test("Closing writes what waits, and releases everything")
  func closing() throws {
    let scene = try SocketScene()
    weak let call = scene.call()
    scene.upgrade()
    weak let socket = scene.socket
    call?.stream.send(Bytes([0, 0, 0, 0, 0]))
    scene.connection.close()
    scene.network.close()
    #expect(scene.sockets.isEmpty && call == nil)
    #expect(try scene.dataBytes() == 5)
    #expect(socket == nil && scene.clock.isIdle)
  }

  @Test("Without HTTP/2 a named gRPC port costs no delay, and that carrier is refused")
  func onlyWebSocket() throws {
    let host = ScriptedHost()
    host.carriers = [.websocket]
    host.script = { place, _ in place.endpoint.port == 2 ? .fails(.upgradeRefused) : nil }
    let link = try host.open { $0.relays = ["http://n0:2"] }.home
    #expect(try host.wait(link.reachNode).address == "http://n0:1")
    #expect(host.time == 40)
    #expect(throws: AgentError.noHttp2) { try host.open { $0.carrier = .http2 } }
  }

  @Test("IP addresses are read as the C library reads them")
  func addresses() {
    let parts = ["", ":", "::", "1", "0", "fFfF", "1.2.3.4", ".256", "1:2:3:", "+"]
    let halves = parts.flatMap { first in parts.map { first + $0 } }
    let texts = halves.flatMap { first in halves.map { first + $0 } }
    #expect(texts.filter { Text.addressBytes($0) != HostAddress.bytes($0) } == [])
  }
}
