import AdminMessages
import Base
import Testing

@testable import Checks

/// Each check of `posthouse check` judges reports.
@Suite("Checks of a cluster")
struct CheckTests {
  private static let wall = Instant(nanoseconds: 1_800_000_000_000_000_000)
  private static let second: Int64 = 1_000_000_000
  private static let day: Int64 = 86_400 * second

  /// Three nodes, each linked with the others for an hour, all well.
  private func three() -> Health {
    var health = Health()
    health.wall = Self.wall
    health.reports = (1...3).map { number in
      var report = AdminNodeReport(name: "n\(number)", nodeID: "\(number)")
      report.relayID = "relay-\(number)"
      report.status = AdminNodeStatus(
        nodeName: "n\(number)", diskFreeBytes: 1 << 40, ready: true, auth: "required")
      report.peers = (1...3).filter { $0 != number }.map {
        var peer = AdminPeerReport(nodeID: "\($0)", name: "n\($0)", linked: true)
        peer.sinceNs = 3_600 * Self.second
        peer.clockErrorNs = 1_000_000
        return peer
      }
      return report
    }
    return health
  }

  private func line(_ check: Check, _ health: Health) -> CheckLine? {
    CheckLine.lines(check.look(health), health).first
  }

  @Test("A cluster that is well has one line for each check, and all are ok")
  func well() {
    let health = three()
    let lines = CheckLine.lines(Check.all.flatMap { $0.look(health) }, health)
    #expect(
      lines.map(\.check) == ["node", "disk", "auth", "links", "clocks", "relays"]
        && lines.allSatisfy { $0.grade == .ok && $0.nodes.isEmpty && $0.advice.isEmpty })
  }

  @Test("Troubles of any node are told, by its name; what holds for all needs none")
  func ofAnyNode() {
    var health = three()
    health.reports[1].status?.ready = false
    health.reports[1].status?.notReadyReasons = ["no map"]
    #expect(
      line(.node, health)
        == CheckLine(
          check: "node", grade: .bad, text: "n2: not ready: no map",
          advice: "on n2: journalctl -u posthoused -n 50", nodes: ["n2"]))
    health.reports[0].status?.diskFreeBytes = 1 << 30
    #expect(line(.disk, health)?.text == "n1: 1.0 GiB free, 0 B used")
    #expect(line(.disk, health)?.advice.hasPrefix("free disk space") == true)
    for at in 0..<3 { health.reports[at].status?.auth = "open" }
    #expect(line(.auth, health)?.text == "open: streams need no token")
  }

  @Test("The memory's line warns near the limit and near the budget, and names refused tenants")
  func memory() {
    func judge(used: UInt64 = 50, counted: UInt64 = 10, refused: [String] = []) -> CheckLine? {
      var health = three()
      health.reports[0].status = AdminNodeStatus(
        memoryLimitBytes: 100, memoryUsedBytes: used, memoryBudgetBytes: 36,
        memoryBudgetUsedBytes: counted,
        tenantsOverMemoryShare: refused)
      return line(.memory, health)
    }
    #expect(judge()?.grade == .ok)
    #expect(judge(used: 81)?.grade == .warning)
    #expect(judge(counted: 25)?.grade == .warning)
    #expect(judge(refused: ["acme"])?.text.hasSuffix("refused above their share: acme") == true)
  }

  @Test("A disk below a large disk.min_free is not ok")
  func belowLargeMinimum() {
    var health = three()
    health.reports[0].status?.notReadyCauses = ["disk"]
    #expect(line(.disk, health)?.grade == .warning)
  }

  @Test("What a node finds wrong with itself is told under its own word, with its cure")
  func told() {
    var health = three()
    health.reports[2].troubles = [
      AdminTrouble(check: "data", found: "an empty directory", cure: "bring the disk")
    ]
    #expect(
      line(.reported, health)
        == CheckLine(
          check: "data", grade: .bad, text: "n3: an empty directory",
          advice: "on n3: bring the disk", nodes: ["n3"]))
    health.reports[2].troubles[0].warning = true
    #expect(line(.reported, health)?.grade == .warning)
  }

  @Test(
    "A slow or lossy link is named with its figures",
    arguments: [
      (300_000, 50, "slow link to n2 (2.4 Mbit/s for a connection, 0.5 % of packets lost"),
      (0, 200, "lossy link to n2 (2.0 % of packets lost"), (0, 10, nil), (50_000_000, 200, nil),
    ] as [(UInt64, UInt64, String?)])
  func slowLink(rate: UInt64, lost: UInt64, text: String?) throws {
    var health = three()
    health.reports[0].peers[0].limitedBytesPerSecond = rate
    health.reports[0].peers[0].sentSegments = 10_000
    health.reports[0].peers[0].lostSegments = lost
    health.reports[0].peers[0].rttMedianNs = 80_000_000
    health.reports[0].peers[0].lacksBbr = true
    let found = try #require(line(.links, health))
    #expect(found.grade == (text == nil ? .ok : .warning))
    #expect(found.advice.contains("tcp_bbr") == (text != nil))
    if let text { #expect(found.text == "n1: \(text), round trip 80 ms)") }
  }

  @Test(
    "Two nodes are cut from each other when both say so for a while and a third reaches both",
    arguments: [
      // Seconds that the link between n1 and n2 is down, whether n2 still hears n1, and n3 both.
      (60, false, true, true), (60, true, true, false), (60, false, false, false),
      (2, false, true, false),
    ] as [(Int64, Bool, Bool, Bool)])
  func links(_ seconds: Int64, _ isOneWay: Bool, _ hasThird: Bool, _ isCut: Bool) {
    var health = three()
    health.reports[0].peers[0].linked = false
    health.reports[0].peers[0].sinceNs = seconds * Self.second
    health.reports[1].peers[0].linked = isOneWay
    health.reports[1].peers[0].sinceNs = seconds * Self.second
    if !hasThird {
      health.reports[1].peers[1].linked = false
      health.reports[1].peers[1].sinceNs = 0
      health.reports[2].peers[1].linked = false
      health.reports[2].peers[1].sinceNs = 0
    }
    let found = line(.links, health)
    #expect(found?.grade == (isCut ? .bad : .ok))
    if isCut { #expect(found?.text == "n1: no way to n2, though n3 reaches both") }
    // Asked on one side of the cut, which then has no report of the other.
    health.reports.remove(at: 1)
    health.missing = [AdminMissingNode(name: "n2", nodeID: "2")]
    if isCut { #expect(line(.links, health)?.grade == .bad) }
  }

  @Test("A detour is a warning that names the helper") func detour() {
    var health = three()
    health.reports[0].peers[0].through = "n3"
    let found = line(.links, health)
    #expect(found?.grade == .warning && found?.text == "n1: reaches n2 only through n3")
  }

  @Test(
    "A clock that differs from the others' is named, and only as far as the round trip lets it be certain",
    arguments: [
      // Milliseconds that n3 is ahead, that a round trip may hide, and what comes of it.
      (0, 1, .ok, "within a second"), (900, 1, .ok, "within a second"),
      (1_500, 800, .ok, "within a second"),
      (1_500, 1, .warning, "n3: its clock is 1.5 s ahead of n1's"),
      (-30_000, 5, .warning, "n3: its clock is 30.0 s behind n1's"),
      (180_000, 5, .bad, "n3: its clock is 3 min ahead of n1's"),
    ] as [(Int64, Int64, Finding.Grade, String)])
  func clocks(_ ahead: Int64, _ error: Int64, _ grade: Finding.Grade, _ text: String) {
    var health = three()
    for at in 0..<3 {
      for peer in 0..<2 {
        health.reports[at].peers[peer].clockErrorNs = error * 1_000_000
        let isThird = health.reports[at].peers[peer].name == "n3"
        health.reports[at].peers[peer].clockAheadNs =
          (at == 2 ? -ahead : isThird ? ahead : 0) * 1_000_000
      }
    }
    let found = line(.clocks, health)
    #expect(found?.grade == grade)
    #expect(found?.text == text)
  }

  @Test("Nodes with one relay id are named; nodes without a registry have none")
  func relays() {
    var health = three()
    health.reports[2].relayID = "relay-1"
    let found = line(.relays, health)
    #expect(found?.grade == .warning)
    #expect(found?.text.hasPrefix("n1, n3 have the same relay id relay-1") == true)
    for at in 0..<3 { health.reports[at].relayID = "" }
    #expect(line(.relays, health) == nil)
  }

  @Test(
    "A certificate is told of 30 days and 7 days before its end, sooner when its life is short",
    arguments: [
      // Days of its life, days left, and what comes of it.
      (365, 31, .ok), (365, 29, .warning), (365, 6, .bad), (365, 0, .bad), (365, -300, .bad),
      (30, 29, .ok), (30, 11, .ok), (30, 9, .warning), (30, 4, .bad), (6, 5, .ok),
      (0, 29, .warning),
    ] as [(Int64, Int64, Finding.Grade)])
  func certificates(_ life: Int64, _ left: Int64, _ grade: Finding.Grade) {
    var health = three()
    let end = Self.wall.nanoseconds + left * Self.day
    var one = AdminCertificateReport(path: "/c.pem", endsUnixNs: end)
    if life > 0 { one.beginsUnixNs = end - life * Self.day }
    health.reports[1].certificates = [one]
    let found = line(.certificates, health)
    #expect(found?.grade == grade)
    if grade != .ok {
      #expect(found?.text.hasPrefix("n2: the certificate /c.pem expire") == true)
      #expect(found?.advice.contains("reload posthoused") == true)
    }
  }

  @Test(
    "Backups are missed when a node has had data for a day, or the last is older than a week",
    arguments: [
      // Days since there is data, and since the last backup; -1: never.
      (-1, -1, nil), (0, -1, nil), (2, -1, .warning), (30, 0, .ok), (30, 6, .ok), (30, 8, .warning),
    ] as [(Int64, Int64, Finding.Grade?)])
  func backups(_ data: Int64, _ last: Int64, _ grade: Finding.Grade?) {
    var health = three()
    func time(_ days: Int64) -> Int64 {
      days < 0 ? 0 : Self.wall.nanoseconds - days * Self.day - Self.second
    }
    health.reports[0].dataSinceUnixNs = time(data)
    health.reports[0].lastBackupUnixNs = time(last)
    #expect(line(.backups, health)?.grade == grade)
  }

  @Test("A node that is there but gives no report is named, one that is too old to give one is not")
  func reports() {
    var health = three()
    health.reports.remove(at: 1)
    health.members = AdminListNodesResponse(
      nodes: [AdminClusterNode(nodeID: "2", name: "n2", member: "alive")])
    health.missing = [
      AdminMissingNode(name: "n2", nodeID: "2", why: "it does not answer", code: "unreachable")
    ]
    #expect(line(.reports, health)?.nodes == ["n2"])
    health.missing[0].code = "unimplemented"
    #expect(line(.reports, health) == nil)
  }
}
