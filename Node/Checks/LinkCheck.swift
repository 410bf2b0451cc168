internal import AdminMessages

extension Check {
  /// Seconds that a link may be down after a restart.
  private static let linkTimeout: Int64 = 5_000_000_000

  /// Two nodes that do not reach each other while a third reaches both: each is alive by all accounts. Without a detour,
  /// requests of one's agents for the other's channels wait.
  static let links = Check(name: "links") { health in
    let reports = health.reports.filter { !$0.nodeID.isEmpty }
    guard reports.count > 1 || health.missing.count > 0 else { return [] }
    var linked: [String: Set<String>] = [:]
    for report in reports {
      linked[report.nodeID] = Set(report.peers.filter(\.linked).map(\.nodeID))
    }
    /// Both ways of a pair, by the ends' ids.
    func isUp(_ a: String, _ b: String) -> Bool {
      linked[a]?.contains(b) == true || linked[b]?.contains(a) == true
    }
    func reachesBoth(_ third: AdminNodeReport, _ a: String, _ b: String) -> Bool {
      third.nodeID != a && third.nodeID != b && isUp(third.nodeID, a) && isUp(third.nodeID, b)
    }
    var found: [Finding] = []
    var seen: Set<Set<String>> = []
    func advice(_ a: String, _ b: String) -> String {
      "let \(a) and \(b) reach each other's cluster.listen: firewall, routes, cluster.advertise"
    }
    for report in reports {
      for peer in report.peers where peer.linked && !peer.through.isEmpty {
        guard seen.insert([report.nodeID, peer.nodeID]).inserted else { continue }
        found.append(
          Finding(
            check: "links", grade: .warning,
            text: "reaches \(peer.name) only through \(peer.through)",
            advice: advice(report.name, peer.name), node: report.name))
      }
      for peer in report.peers where !peer.linked && peer.sinceNs >= linkTimeout {
        guard !isUp(report.nodeID, peer.nodeID),
          let third = reports.first(where: { reachesBoth($0, report.nodeID, peer.nodeID) }),
          seen.insert([report.nodeID, peer.nodeID]).inserted
        else { continue }
        found.append(
          Finding(
            check: "links", grade: .bad,
            text: "no way to \(peer.name), though \(third.name) reaches both",
            advice: advice(report.name, peer.name), node: report.name))
      }
    }
    found += reports.flatMap(slowLinks)
    return found.isEmpty
      ? [Finding(check: "links", grade: .ok, text: "no two nodes are cut from each other")] : found
  }
}
