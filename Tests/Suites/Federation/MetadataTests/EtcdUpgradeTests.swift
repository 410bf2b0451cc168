import Base
import ClusterMessages
import Etcd
import Testing

@Suite("etcd changes to the bundled program only when that is safe", .timeLimit(.minutes(10)))
struct EtcdUpgradeTests {
  /// Reads `VERSION` or `VERSION>BUNDLED`. `old` is a node of 0.3.0, `away` does not answer, and `none` has no etcd.
  private func report(_ word: Substring) -> ClusterEtcdReport? {
    if word == "away" { return nil }
    if word == "old" { return ClusterEtcdReport(canRun: true) }
    if word == "none" { return ClusterEtcdReport(programs: ClusterEtcdPrograms()) }
    let parts = word.split(separator: ">", omittingEmptySubsequences: false).map(String.init)
    let programs = ClusterEtcdPrograms(
      version: parts[0], hasBundled: parts.count > 1, bundledVersion: parts.dropFirst().joined())
    return ClusterEtcdReport(canRun: true, programs: programs)
  }

  @Test(
    "An upgrade requires that every node ends on the same minor version, in one step",
    arguments: [
      ("3.4.23>3.5.30 3.5.16>3.5.30 3.5.16 none", ""),
      ("3.4.23>3.5.30 away", "n2 does not answer"),
      ("3.4.23>3.5.30 old", "n2 runs a Posthouse older"),
      ("3.4.23>3.5.30 3.4.23", "n2 would stay on etcd 3.4.23"),
      ("3.4.23>3.5.30 3.6.4>3.5.30", "n2 has etcd 3.6.4"),
      ("3.4.23>3.6.4", "n1 has etcd 3.4.23"),
      ("3.4.23>3.5.30 3.4.23>", "n2 has not read"),
      ("3.4.23>3.5.30 >3.5.30", "n2 has not read"),
      ("3.4.23 3.4.23", "no node has a bundled etcd"),
    ])
  func objections(nodes: String, expected: String) {
    let named = zip(1..., nodes.split(separator: " ")).map { ("n\($0)", report($1)) }
    let objection = EtcdUpgrade.objection(reports: Dictionary(uniqueKeysWithValues: named))
    #expect((objection == nil) == expected.isEmpty)
    if let objection { #expect("\(objection)".contains(expected)) }
  }

  @Test("A first etcd is bundled if all nodes can follow, and a recovery changes no program")
  func newEtcd() {
    func isBundled(after record: ClusterEtcd?, _ nodes: String) -> Bool {
      let reports = nodes.split(separator: " ").compactMap(report)
      return EtcdUpgrade.startsBundled(after: record, reports: reports)
    }
    #expect(isBundled(after: nil, "> > >"))
    #expect(isBundled(after: ClusterEtcd(external: true), "> > >"))
    #expect(!isBundled(after: nil, "> > old"))
    #expect(!isBundled(after: nil, "> > 3.4.23"))
    #expect(!isBundled(after: ClusterEtcd(), "> > >"))
    #expect(isBundled(after: ClusterEtcd(bundled: true), "> 3.5.16"))
  }

  @Test("The flag outlives a record that a node of 0.3.0 has rewritten, but not its etcd")
  func flag() {
    let earlier = ClusterEtcd(id: 1, bundled: true)
    #expect(ClusterEtcd(id: 1, revision: 1).succeeding(earlier).bundled)
    #expect(!ClusterEtcd(id: 2).succeeding(earlier).bundled)
  }

  @Test(
    "A node that would run its own etcd is the better first member",
    arguments: [("old", true), ("3.4.23>3.5.30", true), ("3.5.30>3.5.30", false), ("none", false)])
  func firstMember(node: String, expected: Bool) throws {
    #expect(EtcdUpgrade.runsOwnProgram(try #require(report(node[...]))) == expected)
  }

  /// Each letter is a member: `d` is due, `u` is upgraded, `s` is starting, `b` has not heard of the upgrade, `l` is a learner.
  @Test(
    "Members restart in order, and only while all are healthy",
    arguments: [
      ("ddd", 1), ("udd", 2), ("uud", 3), ("uuu", 0), ("sdd", 0), ("dds", 0), ("bdd", 0),
      ("ddl", 0),
    ])
  func order(letters: String, expected: Int) {
    let members = zip(UInt64(1)..., letters).map {
      ClusterEtcdMember(node: $0, nonce: $0, votes: $1 != "l")
    }
    var nodes: [UInt64: EtcdRoster.Node] = [:]
    for (member, letter) in zip(members, letters) {
      let report = ClusterEtcdReport(
        etcd: ClusterEtcd(members: members, bundled: letter != "b"),
        health: letter == "s" ? .unspecified : .follows,
        programs: ClusterEtcdPrograms(restartDue: letter == "d"))
      nodes[member.node] = EtcdRoster.Node(zone: "", report: report)
    }
    let next = EtcdRoster(members: members, nodes: nodes).nextToRestart?.node ?? 0
    #expect(next == UInt64(expected))
  }
}
