internal import AdminMessages
internal import Base

extension Check {
  private static let day: Int64 = 86_400_000_000_000

  /// A warning when a node's last backup is older than 7 days, or when it has had data for a day and none was ever made.
  /// The node itself reports a backup that has vanished.
  static let backups = Check(name: "backups") { health in
    var found: [Finding] = []
    for report in health.reports where report.dataSinceUnixNs > 0 {
      let age = health.wall.nanoseconds - report.lastBackupUnixNs
      let advice = "posthouse cluster backup DIR"
      func finding(_ grade: Finding.Grade, _ text: String) -> Finding {
        Finding(
          check: "backups", grade: grade, text: text, advice: grade == .ok ? "" : advice,
          node: report.name)
      }
      if report.lastBackupUnixNs > 0 {
        let text = "the last one is \(age < day ? "less than a day" : "\(age / day) days") old"
        found.append(finding(age > 7 * day ? .warning : .ok, text))
      } else if health.wall.nanoseconds - report.dataSinceUnixNs > day {
        found.append(
          finding(.warning, "none is known of: the disk may have the only copy of the data"))
      }
    }
    return found
  }
}
