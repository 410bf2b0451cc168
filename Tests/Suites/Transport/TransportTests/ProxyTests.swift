internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import Report
import Testing

/// With other tests, this suite proves the following. Agents and the sidecar try every address of a name, use proxies and
/// the system's CAs, and are back within a minute of a change of IP address.
@Suite("Forward proxies", .timeLimit(.minutes(2))) struct ProxyTests {
  private let target = Endpoint.tcp(host: "relay.test", port: 443)

  /// Returns the proxy that the variables choose, or "direct".
  private func choice(
    _ variables: [String: String], for endpoint: String = "relay.test:443", isSecure: Bool = true
  ) throws -> String {
    let rules = ProxyRules { variables[$0] }
    return try rules.proxy(for: #require(Endpoint(endpoint)), isSecure: isSecure)?.description
      ?? "direct"
  }

  @Test(
    "the variable of the scheme counts, lower case first, then ALL_PROXY",
    arguments: [
      (["HTTPS_PROXY": "http://a:1/"], "a:1", "direct"),
      (["http_proxy": " a:1\n"], "direct", "a:1"),
      (["https_proxy": "HTTP://a", "HTTPS_PROXY": "b:2"], "a:80", "direct"),
      (["https_proxy": "", "HTTPS_PROXY": "b:2"], "direct", "direct"),
      (["ALL_PROXY": "[::2]:3", "HTTP_PROXY": "a:1"], "[::2]:3", "a:1"),
      (["ALL_PROXY": "socks5://a:1"], "direct", "direct"),
      (["HTTP_PROXY": "a:1", "REQUEST_METHOD": "GET"], "direct", "direct"),
    ])
  func variables(variables: [String: String], secure: String, plaintext: String) throws {
    #expect(try choice(variables) == secure)
    #expect(try choice(variables, isSecure: false) == plaintext)
  }

  @Test(
    "NO_PROXY exempts domains, ports, addresses and networks; loopback needs no entry",
    arguments: [
      ("*", "a.test:1", true), ("x, Test", "a.test:1", true), (".a.test", "a.test.:1", true),
      ("*.a.test", "b.a.test:1", true), ("a.test", "ba.test:1", false),
      ("a.test:1", "a.test:1", true), ("a.test:2", "a.test:1", false),
      ("10.0.0.7", "10.0.0.7:1", true), ("0.7", "10.0.0.7:1", false),
      ("10.0.0.7:2", "10.0.0.7:1", false), ("10.0.0.0/9", "10.127.0.1:1", true),
      ("10.0.0.0/9", "10.128.0.1:1", false), ("10.0.0.0/99,/,.", "10.0.0.0:1", false),
      ("fd00::/8", "[fd01::1]:1", true), ("[fd00:0::1]", "[fd00::1]:1", true),
      ("[fd00::1]:2", "[fd00::1]:1", false), ("", "LOCALHOST:1", true), ("", "127.9.0.1:1", true),
      ("", "[::1]:1", true), ("", "[::ffff:127.0.0.1]:1", true), ("", "127.a.test:1", false),
    ])
  func exemptions(list: String, endpoint: String, isDirect: Bool) throws {
    let chosen = try choice(["HTTPS_PROXY": "p:1", "NO_PROXY": list], for: endpoint)
    #expect(chosen == (isDirect ? "direct" : "p:1"))
  }

  @Test(
    "an unusable proxy is an error that names the variable and no password",
    arguments: ["socks5://u:secret@p:1", "https://u:secret@p", "u:secret@p:x", "http://u:secret"])
  func unusable(value: String) {
    let error = #expect(throws: SocketError.self) { try choice(["HTTPS_PROXY": value]) }
    #expect("\(error as Any)".contains("HTTPS_PROXY") && !"\(error as Any)".contains("secret"))
  }

  @Test(
    "credentials are decoded and sent as Basic",
    arguments: [
      ("u:p%40s@p", "dTpwQHM="), ("u:p@s@p", "dTpwQHM="), ("u@p", "dTo="), ("u:???@p", "dTo/Pz8="),
    ])
  func credentials(value: String, encoded: String) throws {
    #expect(try HttpProxy(value).authorization == "Basic \(encoded)")
  }

  @Test("a tunnel is asked for by name, and keeps the bytes behind the proxy's answer")
  func tunnel() throws {
    let rig = try Rig()
    let answer = "HTTP/1.1 100 Wait\r\n\r\nHTTP/1.0 200 OK\r\nVia: p\r\n\r\nhello"
    let server = try ScriptedServer(on: rig.loops[0], answer: Array(answer.utf8))
    let loop = rig.loops[0]
    let proxy = try HttpProxy("u:p@\(server.listener.endpoint)")
    loop.post {
      _ = try? Connection.dial(
        target, on: loop, wire: nil, driver: LoggingDriver(rig), through: proxy)
    }
    #expect(poll { rig.log.withLock { $0 } == ["opened", "hello"] })
    let request = try #require(server.heard.withLock { $0.first })
    #expect(request.hasPrefix("CONNECT relay.test:443 HTTP/1.1\r\n"))
    #expect(request.contains("Proxy-Authorization: Basic dTpw\r\n"))
  }

  @Test(
    "a refusal names the proxy and the cause",
    arguments: [
      ("HTTP/1.1 403 Forbidden\r\n\r\n", "HTTP status 403"), ("HTTP/1.1 407 No\r\n", "password"),
      ("SSH-2.0\r\n", "not HTTP/1.1"), ("HTTP/1.1 200 OK\r\n", "closed the connection"),
      (String(repeating: "x", count: 20_000), "too long"),
    ])
  func refusal(answer: String, words: String) throws {
    let rig = try Rig()
    let server = try ScriptedServer(on: rig.loops[0], answer: Array(answer.utf8), thenCloses: true)
    let proxy = try HttpProxy("u:secret@\(server.listener.endpoint)")
    let reason = try GrpcBlockingClient(target, proxy: proxy).outcome()
    #expect(reason.contains("\(proxy)") && reason.contains(words) && !reason.contains("secret"))
    withExtendedLifetime(rig) {}
  }

  @Test("a plaintext web request goes to the proxy with its whole URL") func forwarded() throws {
    let rig = try Rig()
    let answer = Array("HTTP/1.1 204 OK\r\n\r\n".utf8)
    let server = try ScriptedServer(on: rig.loops[0], answer: answer)
    let client = WebClient(
      proxies: ProxyRules { $0 == "http_proxy" ? "u:p@\(server.listener.endpoint)" : nil })
    defer { client.close() }
    let address = try #require(WebAddress("http://web.test/card"))
    client.call(WebRequest("GET", address, timeout: .seconds(20), answerBytes: 10)) {
      rig.note("\((try? $0.get())?.status ?? 0)")
    }
    #expect(poll { rig.log.withLock { $0 } == ["204"] })
    let request = try #require(server.heard.withLock { $0.first })
    #expect(request.hasPrefix("GET http://web.test/card HTTP/1.1\r\n"))
    #expect(request.contains("proxy-authorization: Basic dTpw\r\n"))
  }
}
