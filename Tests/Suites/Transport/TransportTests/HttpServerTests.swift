import Base
import Glibc
import Loop
import Report
import Testing

@testable import Http

/// Requests as they stand on the wire, and what comes back.
@Suite("An HTTP server", .timeLimit(.minutes(10))) struct HttpServerTests {
  /// The answers on a connection: status and `connection` field of each, and whether it was closed
  /// then.
  struct Told: Equatable, CustomStringConvertible {
    var answers: [String] = []
    var isClosed = false
    var description: String { "\(answers)\(isClosed ? ", closed" : "")" }
  }

  @Test(
    "says of each connection whether it stays open, as the request asks",
    arguments: [
      ("GET /a HTTP/1.1\r\nHost: x\r\n\r\n", ["200 /a"], false),
      ("GET /a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n", ["200 close /a"], true),
      ("GET /a HTTP/1.1\r\nHost: x\r\nConnection: TE, Close\r\n\r\n", ["200 close /a"], true),
      ("GET /a HTTP/1.1\r\nHost: x\r\nConnection: keep-alive\r\n\r\n", ["200 /a"], false),
      (
        "GET /a HTTP/1.1\r\nHost: x\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\n"
          + "HTTP2-Settings: AAMAAABkAAQAAP__\r\n\r\n", ["200 /a"], false
      ), ("GET /a HTTP/1.0\r\n\r\n", ["200 close /a"], true),
      ("GET /a HTTP/1.0\r\nConnection: close\r\n\r\n", ["200 close /a"], true),
      ("GET /a HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n", ["200 keep-alive /a"], false),
      ("GET /a HTTP/1.0\r\nconnection: te ,\tKEEP-ALIVE\r\n\r\n", ["200 keep-alive /a"], false),
      (
        "GET /a HTTP/1.0\r\nConnection: te\r\nConnection: keep-alive\r\n\r\n",
        ["200 keep-alive /a"], false
      ), ("GET /a HTTP/1.0\r\nConnection: keep-alive, close\r\n\r\n", ["200 close /a"], true),
      ("GET /a HTTP/1.0\r\nConnection: keep alive\r\n\r\n", ["200 close /a"], true),
      ("HEAD /a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", ["200 keep-alive"], false),
      ("HEAD /a HTTP/1.1\r\nHost: x\r\n\r\n", ["200"], false),
      (
        "POST /a HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 2\r\n\r\nhi",
        ["200 keep-alive /a hi"], false
      ),
      (
        "POST /a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n",
        ["200 /a hi"], false
      ),
      (
        "POST /a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n",
        ["100"], false
      ),
      (
        "GET /later HTTP/1.0\r\nConnection: keep-alive\r\n\r\nGET /b HTTP/1.0\r\n\r\n",
        ["200 keep-alive /later", "200 close /b"], true
      ),
      (
        "GET /a HTTP/1.1\r\nHost: x\r\n\r\nGET /later HTTP/1.1\r\nHost: x\r\n\r\n"
          + "GET /later HTTP/1.1\r\nHost: x\r\n\r\nGET /b HTTP/1.1\r\nHost: x\r\n\r\n",
        ["200 /a", "200 /later", "200 /later", "200 /b"], false
      ), ("GET /a HTTP/3.0\r\n\r\n", ["505 close"], true),
    ] as [(String, [String], Bool)])
  func connections(request: String, answers: [String], isClosed: Bool) throws {
    let web = try Web()
    let socket = try RawSocket(web)
    socket.send(request)
    #expect(
      socket.told(answers.count, untilClosed: isClosed)
        == Told(answers: answers, isClosed: isClosed))
  }

  @Test("answers every whole request of a client that has closed its side", arguments: 1...3)
  func halfClosed(count: Int) throws {
    let web = try Web()
    for path in ["/a", "/later"] {
      let socket = try RawSocket(web)
      socket.send(
        String(repeating: "GET \(path) HTTP/1.1\r\nHost: x\r\n\r\n", count: count), andEnd: true)
      let told = socket.told(count, untilClosed: true)
      #expect(told.isClosed && told.answers.count == count, "\(path): \(told)")
    }
  }

  @Test("names the limit when a request is too large, to the client and to the operator")
  func tooLarge() throws {
    let notes = Lock<[String]>([])
    let web = try Web { what, _, why, _ in notes.withLock { $0.append("\(what) \(why)") } }
    for (request, limit) in [
      ("POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9999999\r\n\r\n", Limits.httpBodyBytes),
      (
        "GET / HTTP/1.1\r\nHost: x\r\nA: \(String(repeating: "a", count: 20_000))\r\n\r\n",
        Limits.http1HeadBytes
      ),
      (
        "GET / HTTP/1.1\r\nHost: x\r\n\(String(repeating: "a: b\r\n", count: 200))\r\n",
        Limits.headerFields
      ),
    ] {
      let socket = try RawSocket(web)
      socket.send(request)
      let text = try #require(socket.rest())
      #expect(text.contains("\"code\":\"too_large\"") && text.contains("\(limit)"), "\(text)")
      let note = notes.withLock { $0.popLast() } ?? ""
      #expect(note.hasPrefix("request too_large: ") && note.contains("\(limit)"), "\(note)")
    }
  }

  @Test("lets an idle connection live longer than proxies do, and then closes it without a word")
  func idle() throws {
    // nginx and AWS 60, Go's 90, Google's 600.
    #expect(HttpIdle().most > .seconds(600))
    var idle = HttpIdle()
    #expect(idle.next(after: .seconds(600), isCrowded: false) == .seconds(20))
    #expect(idle.next(after: .seconds(0), isCrowded: false) == idle.crowded)
    #expect(idle.next(after: .seconds(620), isCrowded: false) == nil)
    #expect(idle.next(after: .seconds(61), isCrowded: true) == .seconds(14))
    #expect(idle.next(after: .seconds(75), isCrowded: true) == nil)
    idle.most = .milliseconds(400)
    idle.crowded = .milliseconds(150)
    let web = try Web(idle: idle)
    let clock = ContinuousClock()
    for request in [
      "", "GET /a HTTP/1.1\r\nHost: x\r\n\r\n", "GET /later HTTP/1.1\r\nHost: x\r\n\r\n",
    ] {
      let socket = try RawSocket(web)
      let start = clock.now
      socket.send(request)
      let count = request.isEmpty ? 0 : 1
      let told = socket.told(count, untilClosed: true)
      #expect(told.answers.count == count && told.isClosed, "\(told)")
      #expect(clock.now - start >= .milliseconds(390))
    }
  }

  @Test("lets idle connections go early when more than half of its places are taken")
  func crowded() throws {
    var idle = HttpIdle()
    idle.crowded = .milliseconds(100)
    let web = try Web(idle: idle, places: 3)
    let first = try RawSocket(web)
    first.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
    #expect(first.told(1, untilClosed: false) == Told(answers: ["200 /a"]))
    let second = try RawSocket(web)
    #expect(first.rest() == "")
    // Alone again, it may stay.
    second.send("GET /b HTTP/1.1\r\nHost: x\r\n\r\n")
    #expect(second.told(1, untilClosed: false) == Told(answers: ["200 /b"]))
  }

  @Test("answers the first request of a client that connected just before the server drains")
  func firstRequestWhileDraining() throws {
    let web = try Web()
    let used = try RawSocket(web)
    let new = try RawSocket(web)
    let silent = try RawSocket(web)
    used.send("GET /a HTTP/1.1\r\nHost: x\r\n\r\n")
    #expect(used.told(1, untilClosed: false) == Told(answers: ["200 /a"]))
    web.drain()
    // Closed at once, without a reset.
    #expect(used.rest() == "")
    new.send("GET /later HTTP/1.1\r\nHost: x\r\n\r\n")
    #expect(new.told(1, untilClosed: true) == Told(answers: ["200 close /later"], isClosed: true))
    #expect(silent.rest() == "")
  }
}

/// A server that answers with path and body, `/later` from another turn of its loop.
private final class Web {
  private let loop: EventLoop
  private let server: HttpServer
  let port: Int

  init(
    idle: HttpIdle = HttpIdle(), places: Int = 100, onRejected: RejectionHandler? = nil
  ) throws {
    prepareProcessForSockets()
    loop = try EventLoop.start(index: 0, name: "web")
    server = HttpServer(loops: [loop], idle: idle, onRejected: onRejected) { _ in Mirror() }
    port = try server.listen(
      .tcp(host: "127.0.0.1", port: 0), maximumConnections: places
    ).port
  }

  deinit { loop.stop() }

  func drain() { server.drain() }

  private final class Mirror: HttpHandler {
    func receive(_ request: HttpRequest, _ responder: HttpResponder) {
      let body = request.body.isEmpty ? [] : [0x20] + request.body
      let answer = HttpResponse(status: 200, body: Array(request.path.utf8) + body)
      guard request.path == "/later" else { return responder.respond(answer) }
      responder.loop.schedule(after: .milliseconds(5)) { responder.respond(answer) }
    }
  }
}

/// A blocking socket; what is waited for has five seconds.
private final class RawSocket {
  private let descriptor: Int32
  private let web: Web
  private var held: [UInt8] = []

  init(_ web: Web) throws {
    self.web = web
    descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = in_port_t(web.port).bigEndian
    address.sin_addr.s_addr = in_addr_t(0x7f00_0001).bigEndian
    let connected = withUnsafePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
      }
    }
    try #require(connected == 0)
    var patience = timeval(tv_sec: 5, tv_usec: 0)
    setsockopt(
      descriptor, SOL_SOCKET, SO_RCVTIMEO, &patience, socklen_t(MemoryLayout<timeval>.size))
  }

  deinit { close(descriptor) }

  func send(_ text: String, andEnd: Bool = false) {
    let bytes = Array(text.utf8)
    _ = Glibc.send(descriptor, bytes, bytes.count, Int32(MSG_NOSIGNAL))
    if andEnd { shutdown(descriptor, Int32(SHUT_WR)) }
  }

  /// More bytes: how many; 0 at the end, less when none come.
  private func read() -> Int {
    var room = [UInt8](repeating: 0, count: 4_096)
    let n = recv(descriptor, &room, room.count, 0)
    if n > 0 { held += room[..<n] }
    return n
  }

  /// Everything until the other side closes; nil when it does not.
  func rest() -> String? {
    var n = read()
    while n > 0 { n = read() }
    return n == 0 ? String(decoding: held, as: UTF8.self) : nil
  }

  /// Status, `connection` field and body of so many answers, and whether the connection ends behind them.
  func told(_ count: Int, untilClosed: Bool) -> HttpServerTests.Told {
    var told = HttpServerTests.Told()
    while told.answers.count < count {
      if let answer = takeAnswer() {
        told.answers.append(answer)
      } else if read() <= 0 {
        return told
      }
    }
    if untilClosed { told.isClosed = read() == 0 }
    return told
  }

  private func takeAnswer() -> String? {
    let text = String(decoding: held, as: UTF8.self)
    let parts = text.split(separator: "\r\n\r\n", maxSplits: 1, omittingEmptySubsequences: false)
    guard parts.count == 2 else { return nil }
    let lines = parts[0].split(separator: "\r\n")
    var words = [String(lines[0].split(separator: " ")[1])]
    var length = 0
    for line in lines.dropFirst() {
      let field = line.split(separator: ":", maxSplits: 1).map { $0.drop { $0 == " " } }
      if field[0].lowercased() == "connection" { words.append(String(field[1])) }
      if field[0].lowercased() == "content-length" { length = Int(field[1]) ?? 0 }
    }
    let body = parts[1].utf8
    // An answer to HEAD names the length of a body that does not come; refusals are JSON and left out.
    let taken = body.count >= length ? length : 0
    if taken > 0, words[0] == "200" {
      words.append(String(decoding: body.prefix(taken), as: UTF8.self))
    }
    held = Array(body.dropFirst(taken))
    return words.joined(separator: " ")
  }
}
