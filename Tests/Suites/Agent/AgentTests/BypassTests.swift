import AgentBase
import Base
import GrpcMessages
import Testing

@testable import RelayAccess

/// With other tests, this suite proves the following. Agents bypass a region without a quorum, keep its lanes, and return to
/// their nearest node.
@Suite("The bypass of a node without a quorum")
struct BypassTests {
  private let host = ScriptedHost(nodes: 4)

  /// These nodes still serve their lanes, and the tenant `bound`.
  private func cutOff(_ nodes: String...) {
    host.health = { node, service in
      nodes.contains(node) && service.hasPrefix("posthouse.quorum")
        && !service.hasPrefix("posthouse.quorum/bound/")
        ? .notServing : .serving
    }
  }

  private func open(nearest: Bool? = nil) throws -> Clusters {
    let clusters = try host.open { $0.nearest = nearest }
    _ = try host.wait(clusters.home.reachNode)
    host.run(8_000)
    return clusters
  }

  private func nodes(of link: ClusterLink) throws -> [String] {
    try ["acme/a/b", "bound/a/b"].map { name in
      try host.wait { link.reachNode(ofChannel: name, $0) }.way.place.host
    }
  }

  @Test(
    "carries the names that the node cannot serve, until the cut heals", arguments: [nil, false],
    [true, false])
  func cut(nearest: Bool?, hasHttp2: Bool) throws {
    if !hasHttp2 { host.carriers = [.websocket] }
    let link = try open(nearest: nearest).home
    var changes: [String] = []
    for name in ["acme//echo", "bound//echo"] {
      _ = link.watchRoute(of: name, usesBypass: false) { changes.append("\(name) \($0)") }
    }
    cutOff("n0", "n1")
    host.run(3_000)
    #expect(changes == ["acme//echo true"])
    #expect(try nodes(of: link) == ["n2", "n0"])
    link.api.keeper.drop()
    _ = try host.wait(link.api.keeper.token)
    #expect(link.api.client.url == "http://n2:1")
    let connections = host.connections.count
    host.run(100_000)
    #expect(host.connections.count == connections)
    cutOff()
    host.run(6_000)
    #expect(changes == ["acme//echo true", "acme//echo false"] && !link.hasBypass)
    #expect(try nodes(of: link) == ["n0", "n0"])
  }

  @Test("works at a peer cluster too")
  func guest() throws {
    let clusters = try open()
    let peer = try host.wait { clusters.link(to: "far", $0) }
    #expect(try nodes(of: peer) == ["n0.far", "n0.far"])
    cutOff("n0.far")
    host.run(3_000)
    #expect(try nodes(of: peer) == ["n1.far", "n0.far"])
  }

  @Test("is replaced when it falls silent, and leaves nothing open")
  func replaced() throws {
    let clusters = try open()
    cutOff("n0")
    host.run(3_000)
    host.script = { place, _ in place.host == "n1" ? .silent : nil }
    host.run(6_000)
    #expect(try nodes(of: clusters.home) == ["n2", "n0"])
    clusters.close()
    host.run(60_000)
    #expect(host.isIdle && host.connections.allSatisfy { $0.isClosed })
  }

  @Test("is searched ever more rarely while no node has a quorum")
  func nothingBetter() throws {
    let link = try open().home
    let moves = link.monitor.moves
    cutOff("n0", "n1", "n2", "n3")
    host.run(40_000)
    let connections = host.connections.count
    host.run(64_000)
    #expect((1...24).contains(host.connections.count - connections))
    #expect(link.monitor.moves == moves)
  }

  @Test("is not needed to leave an isolated node of 0.3.0")
  func olderNodes() throws {
    let link = try open().home
    host.health = { node, service in
      service.isEmpty
        ? .serving : service != "posthouse.entry" ? nil : node == "n0" ? .notServing : .serving
    }
    host.run(4_000)
    #expect(try nodes(of: link) == ["n1", "n1"])
  }
}
