import AgentBase
import Base
import BaseCrypto
import GrpcMessages
import Testing

@testable import RelayAccess

@Suite("A cluster whose machines change")
struct RememberedNodeTests {
  private final class Rows: HostStore, @unchecked Sendable {
    private var values: [String: Secret] = [:]
    private(set) var writes: Int = 0

    func secret(in row: String) -> Secret? { values[row] }
    func rows(under prefix: String) -> [String] { values.keys.filter { $0.hasPrefix(prefix) } }

    func set(_ row: String, secret value: Secret?) {
      values[row] = value
      writes += 1
    }
  }

  private let rows: Rows = Rows()

  /// Only the members answer.
  private func cluster(of members: [Int], others: ScriptedHost.Port = .silent) -> ScriptedHost {
    let host = ScriptedHost()
    host.members = members
    host.store = rows
    host.script = { [unowned host] place, _ in
      host.members?.contains { "n\($0)" == place.endpoint.host } == true ? nil : others
    }
    host.health = { [unowned host] _, service in
      service.hasPrefix("posthouse.relays/") && !service.hasSuffix("\(host.members ?? [])")
        ? .notServing : .serving
    }
    return host
  }

  private func open(_ host: ScriptedHost, at urls: [String] = ["https://n0:1"]) throws
    -> ClusterLink
  {
    try host.open {
      $0.apis = urls
      $0.ca = .pem("the credential's CA")
    }.home
  }

  private func runOnce(among members: [Int], at urls: [String] = ["https://n0:1"]) throws {
    let host = cluster(of: members)
    _ = try host.wait(open(host, at: urls).reachNode)
  }

  @Test("A running agent learns of new nodes within ten seconds, and fetches no unchanged list")
  func running() throws {
    let host = cluster(of: [0])
    let link = try open(host)
    _ = try host.wait(link.reachNode)
    host.run(60_000)
    #expect(host.count("/v1/relays") == 1)
    host.members = [0, 1, 2]
    host.run(10_100)
    host.members = [1, 2]
    host.run(20_000)
    #expect(try host.wait(link.reachNode).address != "https://n0:2")
    #expect(host.count("/v1/relays") == 3)
  }

  @Test("Nodes that disagree on the list cause ever fewer fetches")
  func disagreement() throws {
    let host = cluster(of: [0, 1])
    host.health = { $1.hasPrefix("posthouse.relays/") ? .notServing : .serving }
    _ = try host.wait(open(host).reachNode)
    host.run(320_000)
    #expect((2...7).contains(host.count("/v1/relays")))
  }

  @Test(
    "An agent starts at a remembered node, with the CA and the name of its named address",
    arguments: [true, false])
  func restart(isSilent: Bool) throws {
    try runOnce(among: Array(0...9))
    let host = cluster(of: [9, 10], others: isSilent ? .silent : .fails(nil))
    #expect(try host.wait(open(host).reachNode).address == "https://n9:2")
    #expect(host.time < (isSilent ? 1_600 : 300))
    for place in host.connections.map(\.place) {
      #expect(place.isSecure && place.serverName == "n0" && place.ca == .pem("the credential's CA"))
    }
    let later = cluster(of: [10, 11])
    #expect(try later.wait(open(later).reachNode).address == "https://n10:2")
  }

  @Test("Stale nodes cost nothing while a named address answers, even slowly")
  func stale() throws {
    try runOnce(among: [0, 1, 2])
    let host = cluster(of: [0])
    host.script = { place, _ in place.endpoint.host == "n0" ? .answers(after: 400) : nil }
    _ = try host.wait(open(host).reachNode)
    #expect(host.connections.allSatisfy { $0.place.endpoint.host == "n0" })
  }

  @Test("A named address that fails does not end the head start of another")
  func headStart() throws {
    try runOnce(among: [0, 1, 2], at: ["https://n0:1", "https://n5:1"])
    let host = cluster(of: [0])
    host.script = { place, _ in
      ["n0": .answers(after: 600), "n5": .fails(nil)][place.endpoint.host]
    }
    _ = try host.wait(open(host, at: ["https://n0:1", "https://n5:1"]).reachNode)
    #expect(host.connections.allSatisfy { ["n0", "n5"].contains($0.place.endpoint.host) })
  }

  @Test("A remembered node that the cluster no longer lists gets no further request")
  func evicted() throws {
    try runOnce(among: [0, 1, 2])
    let host = cluster(of: [0, 1])
    let link = try open(host)
    _ = try host.wait(link.reachNode)
    host.run(1_000)
    #expect(link.api.client.finder.entrances.map(\.place.endpoint.host) == ["n0", "n1"])
  }

  @Test("Other URLs, plaintext and an order of preference use no remembered node")
  func unused() throws {
    try runOnce(among: [0, 1, 2])
    let host = cluster(of: [1, 2], others: .fails(nil))
    let ordered = try host.open {
      $0.apis = ["https://n0:1"]
      $0.nearest = false
    }
    for link in try [
      open(host, at: ["https://n7:1"]), open(host, at: ["http://n0:1"]), ordered.home,
    ] {
      #expect(throws: AgentError.self) { try host.wait(link.reachNode) }
    }
    #expect(host.connections.allSatisfy { ["n0", "n7"].contains($0.place.endpoint.host) })
  }

  @Test("A stale node does not hide a wrong certificate at the named address")
  func mistake() throws {
    try runOnce(among: [0, 1, 2])
    let host = cluster(of: [])
    host.script = { place, _ in .fails(place.endpoint.host == "n0" ? .untrustedCertificate : nil) }
    let error = #expect(throws: AgentError.self) { try host.wait(open(host).reachNode) }
    #expect(error?.isMisconfigured == true && host.time < 1_000)
  }

  @Test("An unchanged list is not written again, and a damaged row is ignored")
  func row() throws {
    try runOnce(among: [0, 1, 2])
    try runOnce(among: [2, 0, 1])
    #expect(rows.writes == 1)
    try rows.set("/nodes", to: "https://n0:1\nhttp://n1:1/x\nuser@n2:1\n0.0.0.0:1\n127.0.0.1:1\n:")
    let named = try ServicePlace("https://n0:1")
    #expect(RememberedNodes(store: rows).places(beside: [named]).isEmpty)
  }
}
