import AdminMessages
import Testing

@testable import Checks
@testable import Control

@Suite("The nodes that credentials name")
struct CredentialReachTests {
  /// The nodes n1 to n4 are in the regions eu, us, ap and eu.
  private var health: Health = Health()

  init() {
    let nodes: [AdminClusterNode] = zip(1...4, ["eu", "us", "ap", "eu"]).map { number, region in
      AdminClusterNode(
        nodeID: "id\(number)", name: "n\(number)", region: region, address: "10.0.0.\(number):7000",
        member: "alive", ring: "serving", owned: 1, edgeTls: "n\(number):443")
    }
    health.members = AdminListNodesResponse(nodes: nodes)
    health.status = AdminNodeStatus(edgeUrls: ["https://n1:443"], edgeCaList: [[1]])
  }

  private var reach: CredentialReach {
    CredentialReach(health.members ?? AdminListNodesResponse(), health.status)
  }

  private func group(_ hosts: String, hasClusterCA: Bool = true) -> AdminCredentialGroup {
    AdminCredentialGroup(
      url: hosts.split(separator: " ").map { "https://\($0)" }.joined(separator: ","),
      hasClusterCa: hasClusterCA, count: 1, names: ["acme/shop"])
  }

  @Test(
    "A credential is at risk if one node or one region has all its addresses",
    arguments: [
      ("n1", .oneNode("n1")), ("N1:443/ n1", .oneNode("n1")), ("n1 n4", .oneRegion("eu")),
      ("n1 n2", nil), ("", nil),
      // No node has that host any more.
      ("n9", .noNode), ("n9 n2", .oneNode("n2")),
      // Another port of a node's machine may be forwarded to any node.
      ("n1:9443", nil), ("10.0.0.1", nil),
    ] as [(String, CredentialReach.Risk?)])
  func risk(hosts: String, expected: CredentialReach.Risk?) {
    #expect(reach.risk(of: group(hosts)) == expected)
  }

  @Test("A name that is no node's outlasts the nodes")
  func stableName() {
    let stable: AdminCredentialGroup = group("n1 relay.example", hasClusterCA: false)
    #expect(reach.risk(of: stable) == nil && !reach.isStranded(stable, without: ["n1"]))
    #expect(reach.renewedUrl(of: stable, adding: group("n2").url) == nil)
    #expect(reach.renewedUrl(of: group("n1"), adding: "https://relay.example:443") == nil)
  }

  @Test("Drained and forgotten nodes do not count, and a node that is down has its own finding")
  mutating func departures() {
    health.members?.nodes[0].member = "dead"
    #expect(reach.risk(of: group("n1 n2")) == nil)
    #expect(reach.isStranded(group("n1 n2"), without: ["id2"]))
    #expect(!reach.isStranded(group("n1"), without: ["n2"]))
    health.members?.nodes[0].forgotten = true
    #expect(reach.risk(of: group("n1 n2")) == .oneNode("n2"))
    health.members?.nodes[1].ring = "draining"
    #expect(reach.risk(of: group("n1 n2", hasClusterCA: false)) == .noNode)
    // Two nodes survive the loss of neither.
    #expect(reach.risk(of: group("n3")) == nil)
  }

  @Test("A renewal drops former nodes, keeps the others, and adds the cluster's")
  mutating func renewal() {
    health.members?.nodes[0].forgotten = true
    #expect(
      reach.renewedUrl(of: group("n1 n9 n4"), adding: group("n2 n4:443").url) == group("n4 n2").url)
    #expect(reach.renewedUrl(of: group("n4 n2"), adding: group("n2 n4").url) == nil)
  }

  @Test("A cluster that has never had a credential's addresses may be a restored copy")
  mutating func rehearsal() {
    health.members?.nodes[0].forgotten = true
    #expect(reach.isElsewhere(group("n8 n9")))
    #expect(!reach.isElsewhere(group("n1 n9")))
    #expect(!reach.isElsewhere(group("relay.example", hasClusterCA: false)))
  }

  @Test("The check has one line, which names the first credentials and counts the others")
  mutating func line() throws {
    var many: AdminCredentialGroup = group("n1")
    many.count = 12
    health.reports = [AdminNodeReport(name: "n1", credentials: [many, group("n1 n2"), group("")])]
    let lines: [CheckLine] = health.judge().filter { $0.check == "credentials" }
    #expect(lines.map(\.text) == ["these credentials name only node n1: acme/shop and 11 more"])
    #expect(lines.map(\.grade) == [.warning] && lines.map(\.blocksMaintenance) == [false])
  }

  @Test("A removal names what it strands, what is unknown, and whose credentials it has not seen")
  func removal() throws {
    let members: AdminListNodesResponse = try #require(health.members)
    func lines(_ hosts: String, without leaving: [String], missing: [String] = []) -> String {
      let answer = AdminGetReportsResponse(
        reports: [AdminNodeReport(status: health.status, credentials: [group(hosts)])],
        missing: missing.map { AdminMissingNode(name: $0) })
      return StrandedCredentials.lines(without: leaving, members, answer).joined(separator: " ")
    }
    #expect(lines("n1 n2", without: ["n1"]).isEmpty)
    #expect(lines("n1 n2", without: ["n1", "n2"]).contains("no running node: acme/shop"))
    #expect(lines("", without: ["n1"]).contains("unknown: acme/shop"))
    #expect(lines("n1 n2", without: ["n1"], missing: ["n3"]).contains("tenants on n3"))
  }
}
