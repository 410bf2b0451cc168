internal import Base
internal import Glibc
internal import Grpc
internal import Http
internal import Http3
internal import Quic
internal import Report
internal import TestPorts
import Testing
internal import Tls

@testable internal import Loop

/// With other tests, this suite proves the following. Agents and the sidecar try every address of a name, use proxies and
/// the system's CAs, and are back within a minute of a change of IP address.
@Suite("Dialling", .timeLimit(.minutes(2))) struct DialTests {
  /// The second address of `localhost`; a machine without IPv6 has only the first.
  private static let lastLoopback =
    (try? ListenSocket(.tcp(host: "::1", port: 0))) == nil ? "127.0.0.1" : "::1"

  @Test("the families take turns, and no address is tried twice") func order() {
    let plan = DialPlan(["::a", "::b", "::a", "::c", "10.0.0.1", "10.0.0.2"])
    #expect(plan.addresses == ["::a", "10.0.0.1", "::b", "10.0.0.2", "::c"])
    #expect(DialPlan((1...99).map { "10.0.0.\($0)" }).addresses.count == Limits.dialAddresses)
  }

  @Test("a failure names every address with its cause") func causes() {
    var plan = DialPlan(["10.0.0.1", "10.0.0.2", "10.0.0.3"])
    plan.receiveFailure(of: "10.0.0.1", "refused")
    plan.receiveFailure(of: "10.0.0.3", "refused")
    #expect(!plan.isExhausted)
    #expect(
      plan.failure(.tcp(host: "a.test", port: 1))
        == "connecting to a.test:1: refused at 10.0.0.1, 10.0.0.3; timed out at 10.0.0.2")
  }

  @Test(
    "a silent address holds the next one up for a moment only, is aborted, and goes last next time")
  func silentAddress() throws {
    let rig = try Rig()
    let loop = rig.loops[0]
    let dial: @Sendable () -> Void = {
      _ = AddressRace(
        host: "localhost", port: 1, on: loop,
        attempt: { address, race in
          rig.note("try \(address)")
          if address == "::1" {
            loop.schedule(after: .milliseconds(1)) { race.end(winner: address) }
          }
          return { rig.note("abort \(address)") }
        }, failed: rig.note)
    }
    loop.post(dial)
    #expect(poll { rig.log.withLock { $0 } == ["try 127.0.0.1", "try ::1", "abort 127.0.0.1"] })
    loop.post(dial)
    #expect(poll { rig.log.withLock { $0.dropFirst(3) } == ["try ::1"] })
  }

  @Test("a call reaches a name at its second address", arguments: ["localhost", "LocalHost."])
  func secondAddress(name: String) throws {
    let rig = try Rig()
    let first: RefusingPort = RefusingPort()
    defer { withExtendedLifetime(first) {} }
    let wanted: UInt16 = Self.lastLoopback == "::1" ? first.number : 0
    let port = UInt16(try rig.server.listen(.tcp(host: Self.lastLoopback, port: wanted)).port)
    #expect(try GrpcBlockingClient(.tcp(host: name, port: port)).outcome() == "ok")
    withExtendedLifetime(rig) {}
  }

  @Test("so does a call over HTTP/3", arguments: ["localhost", "LocalHost."])
  func secondAddressOverQuic(name: String) throws {
    let rig = try Rig()
    let keys = try QuicKeys.shared.get()
    let socket = try ListenSocket(datagrams: DatagramAddress(host: Self.lastLoopback, port: 0))
    let listener = try rig.server.listen(http3: socket, certificate: keys.certificate)
    guard case .tcp(_, let port) = socket.endpoint else { return }
    let client = try GrpcBlockingClient(.tcp(host: name, port: port), dialer: keys.dialer)
    #expect(client.outcome() == "ok")
    withExtendedLifetime((rig, listener)) {}
  }

  @Test("a refusal names the addresses", arguments: ["localhost", "127.0.0.1"])
  func refused(host: String) throws {
    let refusing: RefusingPort = RefusingPort()
    defer { withExtendedLifetime(refusing) {} }
    let port: UInt16 = refusing.number
    let reason = try GrpcBlockingClient(#require(Endpoint("\(host):\(port)"))).outcome()
    #expect(reason.hasPrefix("connecting to \(host):\(port): Connection refused"))
    #expect(reason.contains("127.0.0.1"))
  }

  @Test("a connection that is closed during its lookup ends once") func closedEarly() throws {
    let rig = try Rig()
    let loop = rig.loops[0]
    let server = try ScriptedServer(on: loop, answer: [])
    loop.post {
      let place = Endpoint.tcp(host: "localhost", port: UInt16(server.listener.port))
      let connection = try? Connection.dial(place, on: loop, wire: nil, driver: LoggingDriver(rig))
      rig.note(connection?.timeoutReason ?? "")
      connection?.close("early")
      loop.schedule(after: .milliseconds(20)) { rig.note("later") }
    }
    #expect(
      poll { rig.log.withLock { $0 } == ["looking up localhost: timed out", "early", "later"] })
  }

  @Test(
    "a peer that speaks no HTTP/2 is named so",
    arguments: [
      ("HTTP/1.1 400 Bad Request\r\n\r\n", "only HTTP/1"), ("SSH-2.0\r\n", "does not speak HTTP/2"),
      ("\u{15}\u{3}\u{3}", "use https://"), ("", "without answering in HTTP/2"),
    ])
  func otherProtocol(answer: String, words: String) throws {
    let rig = try Rig()
    let server = try ScriptedServer(on: rig.loops[0], answer: Array(answer.utf8), thenCloses: true)
    #expect(try GrpcBlockingClient(server.listener.endpoint).outcome().contains(words))
    withExtendedLifetime(rig) {}
  }

  @Test("a TLS failure tells a port without TLS from a refused certificate") func tls() throws {
    let place = "/tmp/posthouse-dial-\(UInt32.random(in: 0 ... .max))"
    defer { system("rm -rf \(place)") }
    let rig = try Rig()
    let files = try selfSigned(place, "one")
    let trust = try TlsClientContext(TlsTrust(caFile: files.certificate), protocols: [.h2])
    func outcome(_ listener: Listener, as name: String = "localhost") throws -> String {
      try GrpcBlockingClient(listener.endpoint, tls: { _ in trust.makeWire(serverName: name) })
        .outcome()
    }
    func secure(_ protocols: [ApplicationProtocol]) throws -> Listener {
      let context = try TlsServerContext(files, protocols: protocols)
      return try rig.server.listen(.tcp(host: "127.0.0.1", port: 0), tls: { context.makeWire() })
    }
    let web = try ScriptedServer(on: rig.loops[0], answer: Array("HTTP/1.1 400 No\r\n\r\n".utf8))
    for plain in [web.listener, try rig.server.listen(.tcp(host: "127.0.0.1", port: 0))] {
      let reason = try outcome(plain)
      #expect(reason.contains("not speak TLS") && !reason.contains("certificate"), "\(reason)")
    }
    #expect(try outcome(secure([.h2]), as: "localhost.") == "ok")
    #expect(
      try outcome(secure([.h2]), as: "other.test")
        == "TLS: certificate verify failed: hostname mismatch")
    #expect(try outcome(secure([.http11])).contains("HTTP/2"))
  }

  @Test("writes into a dead connection do not keep it alive") func deadConnection() throws {
    let rig = try Rig()
    let loop = rig.loops[0]
    let server = try ScriptedServer(
      on: loop, answer: RawFrames.frame(RawFrames.Kind.settings, 0, 0))
    var settings = HttpSettings()
    settings.keepalive = .milliseconds(50)
    settings.keepaliveTimeout = .milliseconds(50)
    settings.stallTimeout = .milliseconds(200)
    settings.writesDeferTimeout = false
    let client = GrpcClient(loop: loop, endpoint: server.listener.endpoint, settings: settings)
    let call = try #require(loop.call { client.call("/t.T/Echo", LoggingDriver(rig)) })
    #expect(
      poll {
        loop.post { if !call.isOver { call.send(framed([1])) } }
        return rig.log.withLock { $0 } == ["no answer to a keepalive ping"]
      })
    withExtendedLifetime(client) {}
  }

  @Test("each variable replaces its own half of the system's CAs") func trustStore() {
    func store(_ variables: [String: String]) -> TrustStore {
      TrustStore(systemFile: "/system.pem") { variables[$0] }
    }
    #expect(store(["SSL_CERT_FILE": "", "SSL_CERT_DIR": ""]) == store([:]))
    #expect(store([:]).eagerSources == (["/system.pem"], []))
    #expect(store(["SSL_CERT_FILE": "/a"]).eagerSources == (["/a", "/system.pem"], []))
    #expect(store(["SSL_CERT_DIR": "/b:/c"]).eagerSources == (["/system.pem"], ["/b", "/c"]))
    #expect(store(["SSL_CERT_FILE": "/a", "SSL_CERT_DIR": "/b"]).eagerSources == (["/a"], ["/b"]))
  }
}

/// Notes in a rig's log what a connection hears, and why it or a call ends.
final class LoggingDriver: ConnectionDriver, GrpcClientHandler {
  private let rig: Rig
  init(_ rig: Rig) { self.rig = rig }

  override func receiveOpened() { rig.note("opened") }
  override func receiveBytes(_ bytes: UnsafeRawBufferPointer) {
    rig.note(String(decoding: bytes, as: UTF8.self))
  }
  override func receiveClosed(_ reason: String) { rig.note(reason) }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {}
  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    rig.note(message)
  }
}
