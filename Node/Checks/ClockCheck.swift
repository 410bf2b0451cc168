import AdminMessages

extension Check {
  /// Nanoseconds, certain whatever the round trip: from here a warning, from there on bad.
  private static let clocksWarn: Int64 = 1_000_000_000
  private static let clocksBad: Int64 = 60_000_000_000

  /// Two nodes whose clocks differ, `ahead`: of the second against the first.
  private struct Difference {
    var nodes: (String, String)
    var ahead: Int64
    func concerns(_ node: String) -> Bool { nodes.0 == node || nodes.1 == node }
  }

  static let clocks = Check(name: "clocks") { health in
    var differences: [Difference] = []
    var isMeasured = false
    for report in health.reports {
      for peer in report.peers where peer.clockErrorNs > 0 {
        isMeasured = true
        guard abs(peer.clockAheadNs) - peer.clockErrorNs >= clocksWarn else { continue }
        differences.append(Difference(nodes: (report.name, peer.name), ahead: peer.clockAheadNs))
      }
    }
    if differences.isEmpty {
      return isMeasured ? [Finding(check: "clocks", grade: .ok, text: "within a second")] : []
    }
    return wrong(differences)
  }

  /// The clock that differs from most others is the wrong one; then the same without it.
  private static func wrong(_ all: [Difference]) -> [Finding] {
    var left = all
    var found: [Finding] = []
    while let first = left.first {
      var names: [String] = []
      for one in left {
        for name in [one.nodes.0, one.nodes.1] where !names.contains(name) { names.append(name) }
      }
      // Between two nodes alone nobody knows whose clock is wrong: the asked node comes first and
      // judges the other.
      let count = names.map { name in left.count { $0.concerns(name) } }
      let most = count.max() ?? 0
      let worst = names.last { name in left.count { $0.concerns(name) } == most } ?? first.nodes.1
      let concerned = left.filter { $0.concerns(worst) }
      left.removeAll { $0.concerns(worst) }
      guard let widest = concerned.max(by: { abs($0.ahead) < abs($1.ahead) }) else { break }
      let isSecond = widest.nodes.1 == worst
      let ahead = isSecond ? widest.ahead : -widest.ahead
      let other = isSecond ? widest.nodes.0 : widest.nodes.1
      found.append(
        Finding(
          check: "clocks", grade: abs(ahead) >= clocksBad ? .bad : .warning,
          text:
            "its clock is \(seconds(abs(ahead))) \(ahead > 0 ? "ahead of" : "behind") \(other)'s",
          advice: "set the clock and keep it right: timedatectl set-ntp true", node: worst))
    }
    return found
  }

  private static func seconds(_ nanoseconds: Int64) -> String {
    let tenths = nanoseconds / 100_000_000
    if tenths < 1_200 { return "\(tenths / 10).\(tenths % 10) s" }
    return "\((tenths + 300) / 600) min"
  }
}
