import AgentBase
import Base
import Codec
import GrpcMessages
import Testing

@testable import RelayAccess

extension ScriptedHost {
  /// Silences the first nodes of both clusters.
  fileprivate func silence(_ count: Int) {
    let hosts = (0..<count).flatMap { ["n\($0)", "n\($0).far"] }
    script = { place, _ in hosts.contains(place.endpoint.host) ? .silent : nil }
  }
}

@Suite("Races of addresses")
struct RacingTests {
  @Test(
    "Silent addresses cost less than a second in all, for a node, the registry and a peer",
    arguments: [(2, 1), (4, 3), (9, 3), (30, 29)], [nil, false])
  func silentRegion(counts: (nodes: Int, silent: Int), nearest: Bool?) throws {
    func time(silent: Int) throws -> Int64 {
      let host = ScriptedHost(nodes: counts.nodes)
      host.silence(silent)
      let clusters = try host.open { $0.nearest = nearest }
      #expect(try host.wait(clusters.home.locateIfUp) != nil)
      #expect(try host.wait(clusters.home.reachNode).address == "http://n\(silent):2")
      let registry = try RegistryAccess(
        nil, ca: nil, isLocated: true, beside: clusters.home, loop: host, network: host)
      #expect(try host.wait(registry.find).way.address == "http://n\(silent):3")
      let peer = try host.wait { clusters.link(to: "far", $0) }
      #expect(try host.wait(peer.reachNode).address == "http://n\(silent).far:2")
      return host.time
    }
    #expect(try time(silent: counts.silent) - time(silent: 0) < 900)
  }

  @Test("A refusal starts the next attempt at once, and the winner's connection is kept")
  func refusal() throws {
    let host = ScriptedHost(nodes: 3)
    host.script = { place, _ in place.endpoint.host == "n0" ? .fails(nil) : nil }
    let node = try host.wait(host.open { $0.nearest = false }.home.reachNode)
    #expect(host.time <= 50)
    _ = node.way.connection(for: .session)
    host.run(100)
    let open = host.connections.filter { !$0.isClosed }
    #expect(open.map(\.place.authority) == ["n1:1", "n1:2"])
    #expect(open[0].paths == ["/v1/", "/v1/tokens", "/v1/relays"])
    #expect(node.way.connection(for: .channels) !== open[1])
  }

  @Test(
    "The relay is dialled during the sign-in, and the race inherits only a recent dial",
    arguments: [100, 1_500])
  func earlyDial(delay: Int64) throws {
    let host = ScriptedHost(nodes: 1)
    host.script = { place, _ in place.endpoint.port == 1 ? .answers(after: delay) : nil }
    let link = try host.open { $0.relays = ["http://n0:2"] }.home
    _ = link.reachNode { _ in }
    host.run(50)
    let early = try #require(host.connections.first { $0.place.endpoint.port == 2 })
    #expect(early.paths.isEmpty)
    let node = try host.wait(link.reachNode)
    #expect((node.way.connection() === early) == (delay == 100))
    #expect(early.isClosed == (delay != 100))
  }

  @Test("A relay at the token API's address, with TLS, is not dialled during the sign-in")
  func noEarlyDial() throws {
    let host = ScriptedHost(nodes: 1)
    host.script = { _, _ in .answers(after: 100) }
    let link = try host.open {
      $0.apis = ["https://n0:1"]
      $0.relays = $0.apis
    }.home
    _ = link.reachNode { _ in }
    host.run(50)
    #expect(host.connections.count == 1)
  }

  @Test("In an order of preference a slow first address takes over, and a failed one is left")
  func preference() throws {
    let host = ScriptedHost(nodes: 3)
    host.script = { place, _ in place.endpoint.host == "n0" ? .answers(after: 900) : nil }
    let link = try host.open { $0.nearest = false }.home
    #expect(try host.wait(link.reachNode).address == "http://n1:2")
    host.run(1_000)
    let node = try host.wait(link.reachNode)
    #expect(node.address == "http://n0:2")
    node.noteFault(isSilent: false)
    for _ in 0..<2 {
      #expect(try host.wait(link.reachNode).address == "http://n1:2")
      host.run(100_000)
    }
  }

  @Test("A region that falls silent after the agent has opened costs less than a second")
  func laterSilence() throws {
    let host = ScriptedHost(nodes: 4)
    let link = try host.open().home
    _ = try host.wait(link.locateIfUp)
    host.silence(3)
    #expect(try host.wait(link.reachNode).address == "http://n3:2")
    #expect(host.time < 1_000)
  }

  @Test("A node that restarts does not wait for the timeout of a silent one")
  func restart() throws {
    let host = ScriptedHost(nodes: 2)
    host.script = { place, _ in
      place.endpoint.host == "n0" ? .silent : host.time < 2_000 ? .fails(nil) : nil
    }
    _ = try host.wait(host.open().home.reachNode)
    #expect(host.time < 2_700)
  }

  @Test("A proxy's error page does not win over a slow node")
  func errorPage() throws {
    let host = ScriptedHost(nodes: 2)
    host.script = { place, _ in place.endpoint.host == "n0" ? .answers(after: 600) : .errorPage }
    #expect(try host.wait(host.open().home.reachNode).address == "http://n0:2")
  }

  @Test("A proxy that drops health checks does not wait for a silent address")
  func withoutHealthChecks() throws {
    let host = ScriptedHost(nodes: 2)
    host.script = { place, _ in place.endpoint.host == "n0" ? .silent : .dropsHealth }
    #expect(try host.wait(host.open().home.reachNode).address == "http://n1:2" && host.time < 400)
  }

  @Test("A call that is not idempotent is sent once")
  func once() throws {
    let host = ScriptedHost(nodes: 3)
    host.script = { place, _ in
      place.endpoint.host == "n0" || host.count("/join") > 0 ? .silent : nil
    }
    let api = try host.open().home.api
    var join = TokenCall("POST", "/join")
    join.isIdempotent = false
    #expect(throws: AgentError.self) { try host.wait { api.ask(join, reading: { $0 }, $0) } }
    #expect(
      host.connections.filter { $0.paths.contains("/join") }.map(\.place.endpoint.host) == ["n1"])
    #expect(host.count("/join") == 1)
  }

  @Test(
    "The agent leaves a silent node for a listed one within 3 s, and sign-in follows",
    arguments: [true, false])
  func failover(hasHttp2: Bool) throws {
    let host = ScriptedHost(nodes: 2)
    host.carriers = hasHttp2 ? [.http2, .websocket] : [.websocket]
    let link = try host.open { $0.apis.removeLast() }.home
    _ = try host.wait(link.reachNode)
    host.run(20_000)
    host.silence(1)
    host.run(2_500)
    #expect(link.monitor.connection.address == (hasHttp2 ? "http://n1:2" : "http://n1:1"))
    let before = host.time
    _ = try host.wait { link.api.peers($0) }
    #expect(host.time - before == 20)
  }

  @Test("The agent of a node that has stopped does not wait for its silent neighbour")
  func stoppedNode() throws {
    let host = ScriptedHost(nodes: 3)
    var ports: [String: ScriptedHost.Port] = ["n1": .silent, "n2": .answers(after: 90)]
    host.script = { place, _ in ports[place.endpoint.host] }
    let link = try host.open().home
    _ = try host.wait(link.reachNode)
    host.run(20_000)
    ports["n0"] = .fails(nil)
    link.reach(usingBypass: false) { try? $0.get().noteFault(isSilent: false) }
    host.run(1_500)
    #expect(link.monitor.connection.address == "http://n2:2")
  }

  @Test("A session's heartbeats save health checks")
  func heartbeats() throws {
    func checks(hasSession: Bool) throws -> Int {
      let host = ScriptedHost(nodes: 2)
      let node = try host.wait(host.open().home.reachNode)
      for _ in 0..<200 {
        host.run(300)
        if hasSession { node.noteHeartbeat(roundTrip: .milliseconds(10)) }
      }
      return host.count(HealthService.check.path)
    }
    #expect(try checks(hasSession: true) * 3 < checks(hasSession: false) * 2)
  }

  @Test(
    "A service follows the agent, and returns after a failure only to an address that has answered",
    arguments: [true, false])
  func following(hasAnswered: Bool) throws {
    let host = ScriptedHost()
    let api = try host.open().home.api
    func ask() throws -> String? {
      _ = try host.wait { api.peers($0) }
      return api.client.url
    }
    api.client.follow(try ServicePlace("http://near:1", pinned: nil, on: host))
    if hasAnswered { #expect(try ask() == "http://near:1") }
    host.script = { place, _ in place.endpoint.host == "near" ? .fails(nil) : nil }
    #expect(try ask() == "http://n0:1")
    host.script = { _, _ in nil }
    host.run(60_000)
    #expect(try ask() == (hasAnswered ? "http://near:1" : "http://n0:1"))
  }

  @Test(
    "An agent opens with one warning while its relay is down",
    arguments: [ScriptedHost.Port.silent, .fails(nil)])
  func relayIsDown(port: ScriptedHost.Port) throws {
    let host = ScriptedHost(nodes: 3)
    host.script = { _, _ in port }
    let link = try host.open().home
    #expect(try host.wait(link.locateIfUp) == nil && host.time <= 1_500)
    host.run(90_000)
    #expect(host.log.count { $0.level == .warning } == 1)
    host.script = { _, _ in nil }
    _ = try host.wait(link.reachNode)
  }

  @Test("A wrong key or certificate fails the opening, also on a slow link")
  func wrongSettings() throws {
    let host = ScriptedHost(nodes: 2)
    host.key = "another"
    host.script = { _, _ in .answers(after: 1_200) }
    func failure() -> AgentError? {
      #expect(throws: AgentError.self) { try host.wait(host.open().home.locateIfUp) }
    }
    #expect(failure()?.code == "unauthorized")
    host.script = { _, _ in .fails(.untrustedCertificate) }
    #expect(failure()?.reason == .noTrustedAddress)
  }

  @Test(
    "Closing leaves no connection, timer or object behind",
    arguments: [0, 100, 275, 600, 9_000] as [Int64])
  func closing(after time: Int64) throws {
    let host = ScriptedHost(nodes: 2)
    host.silence(1)
    weak var monitor: ConnectionMonitor?
    do {
      let clusters = try host.open()
      monitor = clusters.home.monitor
      clusters.home.reach(usingBypass: false) { _ in }
      clusters.guest(at: "far").reach(usingBypass: false) { _ in }
      host.run(time)
      clusters.close()
    }
    host.run(1_000)
    #expect(host.isIdle && monitor == nil && host.connections.allSatisfy(\.isClosed))
  }
}
