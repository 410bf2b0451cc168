import Testing

@testable import RelayAccess

@Suite("Listed addresses that may get credentials")
struct RelayPolicyTests {
  private func node(_ host: String, region: String? = nil) -> RelayList.Node {
    RelayList.Node(
      region: region, grpc: "\(host):1", grpcTls: "\(host):2", http: "\(host):3",
      httpTls: "\(host):4")
  }
  private var two: [RelayList.Node] { [node("192.0.2.1"), node("192.0.2.2")] }

  /// Returns the targets beyond the named ones. Nothing is dialled.
  private func listed(
    _ relays: String..., api: String = "https://relay.example", trusts: Bool = false,
    in nodes: [RelayList.Node]
  ) throws -> [RelayTarget] {
    let policy = RelayPolicy(
      relays: try relays.map(ServicePlace.init),
      apis: [try ServicePlace(api)], trustsNetwork: trusts)
    return Array(policy.targets(in: RelayList(relays: nodes)).dropFirst(relays.count))
  }

  @Test("TLS never leads to plaintext, and certificates must have the named host")
  func secure() throws {
    var nodes = two
    nodes[0].grpcTls = nil
    nodes[1].httpTls = nil
    let targets = try listed("http://192.0.2.1:1", "https://relay.example", trusts: true, in: nodes)
    #expect(targets.map(\.route.address) == ["https://192.0.2.2:2"])
    #expect(targets.map(\.place.host) == ["relay.example"])
    #expect(targets.first?.api == nil)
    #expect(try listed("https://192.0.2.1:2", in: two).map(\.place.host) == ["192.0.2.2"])
  }

  @Test("A plaintext proxy or tunnel is bypassed only on request")
  func plaintext() throws {
    #expect(try listed("http://127.0.0.1:9", in: two).isEmpty)
    #expect(try listed("http://127.0.0.1:9", trusts: true, in: two).count == 2)
    let direct = try listed("http://192.0.2.1:1", in: two)
    #expect(direct.map(\.route.address) == ["http://192.0.2.2:1"])
    #expect(direct.first?.api?.address == "https://192.0.2.2:4")
  }

  @Test("A node that is listed by name is used, and that name never replaces the named one")
  func names() throws {
    let nodes = [node("N0.example"), node("n1.example")]
    let targets = try listed("https://relay.example", in: nodes)
    #expect(targets.map(\.route.address) == ["https://n0.example:2", "https://n1.example:2"])
    #expect(targets.map(\.api?.address) == ["https://n0.example:4", "https://n1.example:4"])
    #expect(targets.map(\.place.host) == ["relay.example", "relay.example"])
    #expect(try listed("https://192.0.2.1:2", in: nodes).last?.place.serverName == "n1.example")
    #expect(
      try listed("http://n1.example:1", in: nodes).map(\.route.address) == ["http://n0.example:1"])
    #expect(try listed("http://tunnel.example:1", in: nodes).isEmpty)
  }

  @Test("Wildcards, another machine's loopback, garbage and a lone node are ignored")
  func unusable() throws {
    let hosts = [
      "0.0.0.0", "[::]", "127.0.0.1", "[::1]", "LocalHost", "n0.localhost", "unix:/x", "", "a b",
      "a\r\nb", "a/b", "a@b", "{node}.example",
    ]
    #expect(try listed("https://relay.example", in: hosts.map { node($0) }).isEmpty)
    #expect(try listed("https://relay.example", in: [two[0]]).isEmpty)
  }

  @Test("QUIC goes to the host of a route with TLS, whatever host the node lists")
  func quic() throws {
    var nodes = two
    nodes[1].quic = "0.0.0.0:7"
    let targets = try listed("https://relay.example", in: nodes).filter { $0.route.quic != nil }
    #expect(targets.map(\.route.address) == ["quic://relay.example:7", "quic://192.0.2.2:7"])
    #expect(targets.allSatisfy { $0.place.serverName == "relay.example" })
    #expect(try listed("http://192.0.2.1:1", in: nodes).allSatisfy { $0.route.quic == nil })
  }

  @Test("Each target has its own node's token API, and a registry on no other host")
  func services() throws {
    var nodes = two + [node("192.0.2.3")]
    nodes[0].registry = "127.0.0.1:5"
    nodes[1].registry = "0.0.0.0:5"
    nodes[2].registry = "elsewhere.example:6"
    let policy = RelayPolicy(
      relays: try ["http://192.0.2.1:1", "http://192.0.2.2:1"].map(ServicePlace.init),
      apis: [try ServicePlace("http://192.0.2.1:3")])
    let targets = policy.targets(in: RelayList(relays: nodes))
    #expect(targets.map(\.api?.authority) == ["192.0.2.1:3", "192.0.2.2:3", "192.0.2.3:3"])
    #expect(targets.map(\.registry?.authority) == [nil, "192.0.2.2:5", "192.0.2.3:6"])
  }

  @Test("A long list is cut, and keeps every region")
  func long() throws {
    let nodes = (1...50).map { node("192.0.2.\($0)", region: $0 < 50 ? "eu" : "us") }
    let addresses = try listed("https://relay.example", in: nodes).map(\.route.address)
    #expect(addresses.count == AccessLimits.listedRelays)
    #expect(addresses.contains("https://192.0.2.50:2"))
  }
}
