import AgentBase
import Base
import Grpc
import Http
import Loop
import Testing

@testable import AgentHost
@testable import AgentKit
@testable import RelayAccess

/// With other tests, this suite proves the following. Agents and the sidecar try every address of a name, use proxies and
/// the system's CAs, and are back within a minute of a change of IP address.
@Suite("The way to a service", .timeLimit(.minutes(2)))
struct ServicePlaceTests {
  @Test(
    "Addresses are read as people give them",
    arguments: [
      (" HTTPS://Relay.Example/\r\n", "https://relay.example:443", ""),
      ("http://[::1]", "http://[::1]:80", ""), ("Http://[FD00::1]:5//", "http://[FD00::1]:5", ""),
      ("https://relay.example.:5/Api/", "https://relay.example.:5", "/Api"),
      ("http://[fe80::1%eth0]:5", "http://[fe80::1%eth0]:5", ""),
      ("http://my_relay:5", "http://my_relay:5", ""),
    ])
  func accepted(text: String, address: String, prefix: String) throws {
    let place = try ServicePlace(text)
    #expect(place.address == address && place.prefix == prefix)
  }

  @Test(
    "A refusal says what is wrong, on one line and without a password",
    arguments: [
      ("http://a b:5", "space"), ("http://a\r\nb", "control"), ("http://a\u{200b}b", "control"),
      ("http://a\0", "control"), ("relay.example:5", "https://"), ("http://", "no host"),
      ("http://a:99999", "port"), ("http://a:", "port"), ("http://::1", "brackets"),
      ("https://u:secret@a", "password"), ("http://a/?b", "query"),
    ])
  func refused(text: String, words: String) throws {
    let error = try #require(throws: AgentError.self) { try ServiceAddress(text) }
    #expect(error.code == "bad_request" && error.text.contains(words))
    #expect(!error.text.contains("secret") && error.text.utf8.allSatisfy { $0 >= 0x20 })
  }

  @Test(
    "No route bypasses a proxy",
    arguments: [("relay.example", "", 3), ("relay.example", "example", 0), ("localhost", "", 2)])
  func proxied(host: String, exempt: String, proxiedCount: Int) throws {
    let rules = ProxyRules { ["HTTPS_PROXY": "proxy.example:1", "NO_PROXY": exempt][$0] }
    let loop = try EventLoop.start(index: 0, name: "test")
    defer { loop.stop() }
    let network = AgentNetwork(loop, proxies: rules)
    let place = try ServicePlace("https://\(host)", pinned: nil, on: network)
    let nodes = (1...2).map { RelayList.Node(grpcTls: "192.0.2.\($0):2", quic: "192.0.2.\($0):3") }
    let targets = RelayPolicy(relays: [place], apis: [place]).targets(in: RelayList(relays: nodes))
    let proxied = targets.filter { $0.place.proxy != nil }
    #expect(proxied.count == proxiedCount && proxied.allSatisfy { $0.route.quic == nil })
    #expect(targets.count == 6 - proxiedCount)
  }

  @Test(
    "The core and the C library agree on what an IP address is",
    arguments: [
      "::", "::1", "1::", ":1", "1:", ":::", "1::2::3", "1:2:3:4:5:6:7:8", "1:2:3:4:5:6:7",
      "1:2:3:4::5:6:7:8",
      "::ffff:127.0.0.1", "0:0::1", "::12345", "::+1", "::g", "127.0.0.2", "1.2.3", "1.2.3.256",
      "0.0.0.0",
      "127.example", "a.LocalHost.", ":",
    ])
  func numeric(host: String) throws {
    let endpoint = try #require(HostAndPort("[\(host)]:1"))
    #expect(endpoint.isNumeric == HostName.isAddress(host))
    #expect((endpoint.isLoopback || endpoint.isWildcard) == HostName.isLoopback(host))
  }

  private func dial(_ address: String) throws -> DialSettings {
    DialSettings(
      place: try ServicePlace(address), carrier: .http2, timeouts: ConnectionTimeouts(addresses: 1))
  }

  @Test("Long polls beyond a connection's streams starve no call") func longPolls() throws {
    prepareProcessForSockets()
    let loop = try EventLoop.start(index: 0, name: "test")
    defer { loop.stop() }
    let server = HttpServer(loops: [loop]) { _ in Barrier(301) }
    let address = "http://\(try server.listen(.tcp(host: "127.0.0.1", port: 0)).endpoint)"
    let client = Http2Requests(try dial(address), on: loop) { _ in }
    let statuses = Handoff<Int>()
    loop.post {
      loop.schedule(after: .seconds(20), client.close)
      for _ in 0..<301 {
        _ = client.send(ApiRequest(path: "/")) {
          statuses.put((try? $0.get())?.status ?? 0)
        }
      }
    }
    for _ in 0..<301 {
      guard case .element(204) = statuses.take() else { throw SocketError("a call starved") }
    }
  }

  @Test("Paused readers stop no other call on their connection") func pausedReaders() throws {
    prepareProcessForSockets()
    let loop = try EventLoop.start(index: 0, name: "test")
    defer { loop.stop() }
    let server = GrpcServer(loops: [loop])
    server.registerUnary("/t.T/Large") { _, _, reply in
      reply(.success([UInt8](repeating: 0, count: 2 * Limits.streamWindowBytes)))
    }
    let address = "http://\(try server.listen(.tcp(host: "127.0.0.1", port: 0)).endpoint)"
    let client = try dial(address).makeGrpcClient(on: loop, http2: nil)
    let ends = Handoff<GrpcStatus>()
    loop.post {
      for _ in 0..<8 { client.ask("/t.T/Large", framed([1]), Reader(ends)).pauseReading() }
      client.ask("/t.T/Large", framed([1]), timeout: .seconds(20), Reader(ends))
    }
    guard case .element(.ok) = ends.take() else { throw SocketError("the call starved") }
    withExtendedLifetime((server, client)) {}
  }

  /// Answers all requests once so many are open.
  private final class Barrier: HttpHandler {
    private let count: Int
    private var waiting: [HttpResponder] = []
    init(_ count: Int) { self.count = count }

    func receive(_ request: HttpRequest, _ responder: HttpResponder) {
      waiting.append(responder)
      if waiting.count < count { return }
      for responder in waiting { responder.respond(HttpResponse(status: 204)) }
    }
  }

  private final class Reader: GrpcClientHandler {
    private let ends: Handoff<GrpcStatus>
    init(_ ends: Handoff<GrpcStatus>) { self.ends = ends }

    func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {}
    func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
      ends.put(status)
    }
  }
}
