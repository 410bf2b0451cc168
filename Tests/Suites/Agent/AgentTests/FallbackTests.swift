import AgentBase
import Base
import Testing

@testable import RelayAccess

@Suite("The fallback to WebSocket")
struct FallbackTests {
  private let host = ScriptedHost()

  private func behindProxy() throws -> ClusterLink {
    try host.open { $0.apis = ["https://proxy/relay"] }.home
  }

  private func carrier(of link: ClusterLink) throws -> Carrier {
    try host.wait(link.reachNode).way.carrier
  }

  @Test(
    "A hop without HTTP/2 is passed at the URL's own port and path, with one line in the log",
    arguments: [
      ScriptedHost.Port.fails(.noSharedProtocol), .fails(.tlsFailed), .silent, .dropsGrpc,
    ])
  func hop(port: ScriptedHost.Port) throws {
    host.script = { $1 == .http2 ? port : nil }
    let link = try behindProxy()
    let node = try host.wait(link.reachNode)
    #expect(node.way.place.url == "https://proxy:443/relay" && host.time < 1_100)
    host.run(600_000)
    node.noteFault(isSilent: false)
    let before = host.time
    #expect(try carrier(of: link) == .websocket && host.time - before == 10)
    #expect(link.monitor.connection.carrier == .websocket && link.monitor.moves == 1)
    #expect(host.log.count == 1 && host.connections.allSatisfy(\.place.isSecure))
  }

  @Test(
    "A closed gRPC port is passed by, until it opens",
    arguments: [ScriptedHost.Port.silent, .fails(nil)])
  func closedPort(port: ScriptedHost.Port) throws {
    host.script = { place, _ in place.endpoint.port == 2 ? port : nil }
    let link = try host.open().home
    #expect(try host.wait(link.reachNode).address == "http://n0:1")
    host.script = { _, _ in nil }
    host.run(32_000)
    #expect(link.monitor.connection.carrier == .http2)
    #expect(host.connections.allSatisfy { $0.carrier == .http2 || $0.isClosed })
  }

  @Test("A slow HTTP/2 takes over from a quick WebSocket")
  func slow() throws {
    host.script = { $1 == .http2 ? .answers(after: 4_000) : nil }
    let link = try behindProxy()
    #expect(try carrier(of: link) == .websocket)
    host.run(4_000)
    #expect(try carrier(of: link) == .http2)
  }

  @Test("A silent stream costs HTTP/2 only if streams are buffered", arguments: [true, false])
  func buffering(isBuffered: Bool) throws {
    host.script = { $1 == .http2 && isBuffered ? .buffers : nil }
    let link = try behindProxy()
    try host.wait(link.reachNode).noteFault(isSilent: true)
    for _ in 0..<2 {
      #expect(try carrier(of: link) == (isBuffered ? .websocket : .http2))
      host.run(600_000)
    }
  }

  @Test(
    "A late publish ends its connection only if streams are buffered", arguments: [true, false])
  func latePublish(isBuffered: Bool) throws {
    host.script = { $1 == .http2 && isBuffered ? .buffers : nil }
    let node = try host.wait(behindProxy().reachNode)
    let connection = try #require(node.way.connection(for: .channels) as? ScriptedHost.Connection)
    node.doubtStreams()
    host.run(3_000)
    #expect(connection.isClosed == isBuffered)
  }

  @Test(
    "Calls end at once behind a proxy that drops gRPC and refuses WebSocket",
    arguments: [nil, FaultReason.upgradeRefused])
  func noSessions(reason: FaultReason?) throws {
    host.script = { $1 == .http2 ? .dropsGrpc : .fails(reason) }
    var failure: AgentError?
    try behindProxy().reach(usingBypass: false) {
      if case .failure(let error) = $0 { failure = error }
    }
    host.run(100)
    #expect(failure?.isMisconfigured == (reason != nil))
  }

  @Test("An outage of WebSocket does not send calls to a proxy that drops gRPC")
  func outage() throws {
    host.script = { $1 == .http2 ? .dropsGrpc : nil }
    let link = try behindProxy()
    try host.wait(link.reachNode).noteFault(isSilent: false)
    host.script = { $1 == .http2 ? .dropsGrpc : .fails(nil) }
    #expect(#expect(throws: AgentError.self) { try carrier(of: link) }?.isWrongAddress == false)
  }

  @Test(
    "A proxy is a mistake only if it refuses both carriers",
    arguments: [nil, FaultReason.upgradeRefused])
  func mistake(reason: FaultReason?) throws {
    host.script = { $0.host == "proxy" ? .fails($1 == .http2 ? .noSharedProtocol : reason) : nil }
    let link = try host.open { $0.relays = ["http://proxy"] }.home
    let error = #expect(throws: AgentError.self) { try carrier(of: link) }
    #expect(error?.isMisconfigured == (reason != nil))
  }

  @Test(
    "A forced carrier is the only one that is dialled",
    arguments: [CarrierChoice.http2, .websocket])
  func forced(choice: CarrierChoice) throws {
    host.script = { _, _ in .answers(after: 900) }
    _ = try carrier(of: host.open { $0.carrier = choice }.home)
    #expect(
      host.connections.allSatisfy { $0.carrier.rawValue == choice.rawValue } && host.log.isEmpty)
  }

  @Test(
    "A forced WebSocket leaves a named relay only after a refusal, and never for plaintext",
    arguments: [
      ("http", FaultReason.upgradeRefused, true), ("http", nil, false),
      ("https", .upgradeRefused, false),
    ])
  func namedRelay(scheme: String, reason: FaultReason?, works: Bool) throws {
    host.script = { place, _ in place.endpoint.port == 2 ? .fails(reason) : nil }
    let clusters = try host.open {
      $0.relays = ["\(scheme)://n0:2"]
      $0.carrier = .websocket
    }
    #expect((try? host.wait(clusters.home.reachNode).address) == (works ? "http://n0:1" : nil))
  }
}
