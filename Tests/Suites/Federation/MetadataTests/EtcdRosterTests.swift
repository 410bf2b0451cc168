import ClusterMessages
import Etcd
import Testing

@Suite("etcd's members change one safe step at a time", .timeLimit(.minutes(10)))
struct EtcdRosterTests {
  /// One letter for each node, from node 1 on. Voters: `V` healthy, `C` the leader, `A` away, `L` data lost, `F` forgotten.
  /// Learners: `v` healthy, `s` starting, `a` away. Without a member: `+` can run one, `-` cannot.
  /// Drained: `D` a healthy voter, `S` a stopped one, `*` without a member.
  private func roster(_ letters: String, zones: [String] = [], regions: String = "") -> EtcdRoster {
    let numbered = Array(zip(UInt64(1)..., letters))
    let members = numbered.filter { $0.1.isLetter }.map {
      ClusterEtcdMember(node: $0.0, nonce: $0.0, votes: $0.1.isUppercase)
    }
    var nodes: [UInt64: EtcdRoster.Node] = [:]
    for (id, letter) in numbered where letter != "F" {
      var report = ClusterEtcdReport(etcd: ClusterEtcd(members: members), canRun: letter != "-")
      report.health = "VvD".contains(letter) ? .follows : letter == "L" ? .lost : .unspecified
      if letter == "C" { report.health = .leads }
      nodes[id] = EtcdRoster.Node(
        zone: zones.isEmpty ? "" : zones[Int(id) - 1],
        region: String(regions.dropFirst(Int(id) - 1).prefix(1).filter(\.isLetter)),
        report: "AaS".contains(letter) ? nil : report,
        isDrained: "DS*".contains(letter))
    }
    return EtcdRoster(members: members, nodes: nodes)
  }

  @Test(
    "The next step keeps a healthy majority",
    arguments: [
      ("V-+", "add 3"), ("Vs+", "wait"), ("Vv+", "promote 2"), ("Va+", "remove 2"),
      ("VVV+", "wait"), ("VVA+", "wait"), ("VVL", "remove 3"), ("FVV+", "remove 1"),
      ("FVA", "wait"), ("FVA+", "add 4"), ("FVAV", "remove 1"), ("F+", "add 2"),
      // Drained nodes: replaced where another node is free, and never needed for the quorum.
      ("DVV+", "add 4"), ("DVVV", "remove 1"), ("SVV+", "add 4"), ("DSVV+", "remove 2"),
      ("DDD+", "add 4"), ("DDDV+", "remove 1"), ("DVV", "wait"), ("*VV", "add 1"),
      ("*VV+", "add 4"), ("DDV", "remove 1"), ("*DV", "remove 2"), ("**V", "wait"),
      ("DDA", "wait"), ("DDD-", "wait"), ("DVAA", "wait"),
    ])
  func next(_ letters: String, _ expected: String) {
    #expect(text(roster(letters).next) == expected)
  }

  @Test(
    "Votes spread over three regions, and stay where they are in an outage",
    arguments: [
      ("VVV++", "eeeua", "add 4"), ("VVCV+", "eeeua", "remove 2"), ("V+VV+", "eeeua", "add 5"),
      ("V+VVV", "eeeua", "remove 3"), ("V++VV", "eeeua", "wait"), ("V++++", "eeeua", "add 4"),
      ("VVV+", "euas", "wait"), ("VVV++", "eeeuu", "wait"), ("VVV+-", "eeeua", "wait"),
      ("VVV+*", "eeeua", "wait"), ("VVA++", "eeeua", "wait"), ("V++VA+", "eeeuaa", "wait"),
      ("V+VVA", "eeeua", "wait"), ("A+VVV", "eeeua", "remove 1"), ("V+VD+", "eeuaa", "add 5"),
      ("V+V-+", "eeuaa", "add 5"), ("V+V-", "eeua", "add 2"),
      // A dot is a node without a region.
      ("VVV++", "eeeu.", "wait"), ("VVV++", "eeu.a", "add 5"), ("VVV+", ".eua", "add 4"),
      ("VVVV", ".eua", "remove 1"), ("VVVV++", "...eua", "remove 3"),
    ])
  func spread(_ letters: String, _ regions: String, _ expected: String) {
    #expect(text(roster(letters, regions: regions).next) == expected)
  }

  @Test("Votes that are yet to spread need no repair") func unspread() {
    #expect(roster("VVV++", regions: "eeeua").nextRepair == nil)
  }

  private func text(_ step: EtcdRoster.Step?) -> String {
    switch step {
    case .add(let node): "add \(node)"
    case .promote(let member): "promote \(member.node)"
    case .remove(let member): "remove \(member.node)"
    case nil: "wait"
    }
  }

  @Test("A new member goes to a zone that has no member")
  func zones() {
    #expect(roster("VV++", zones: ["a", "b", "a", "c"]).next == .add(node: 4))
  }

  @Test("A drained node's vote is needed while the other nodes are no quorum")
  func needed() {
    let needed = ["VVV", "DVV", "DDV", "DDVV", "DV", "VDD", "*DV"].filter {
      roster($0).needsVote(of: 1)
    }
    #expect(needed == ["DDV", "DDVV", "DV"])
  }

  @Test("Only lost data, never silence, puts etcd beyond repair")
  func repair() {
    let lost = ["VAA", "VLA", "VLL", "VL", "L+", "++"].filter { roster($0).isBeyondRepair }
    #expect(lost == ["VLL", "VL", "L+"])
  }
}
