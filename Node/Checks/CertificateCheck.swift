internal import AdminMessages
internal import Base

extension Check {
  private static let day: Int64 = 86_400_000_000_000

  /// Certificates that listeners and the cluster show others. Ended, or about to in 7 days: bad; in
  /// 30 days: a warning. For one that is made for a short life, half of what is left at the end of
  /// its first two thirds.
  static let certificates = Check(name: "certificates") { health in
    var found: [Finding] = []
    var next = Int64.max
    for report in health.reports {
      for one in report.certificates {
        next = min(next, one.endsUnixNs)
        if var finding = judge(one, at: health.wall.nanoseconds) {
          finding.node = report.name
          found.append(finding)
        }
      }
    }
    if !found.isEmpty || next == .max { return found }
    let left: String = span(next - health.wall.nanoseconds)
    return [Finding(check: "certificates", grade: .ok, text: "the next one expires in \(left)")]
  }

  private static func span(_ nanoseconds: Int64) -> String {
    let seconds: Int64 = nanoseconds / 1_000_000_000
    if seconds < 120 { return "\(seconds) seconds" }
    if seconds < 7_200 { return "\(seconds / 60) minutes" }
    return nanoseconds < 2 * day ? "\(seconds / 3_600) hours" : "\(nanoseconds / day) days"
  }

  private static func advice(_ one: AdminCertificateReport) -> String {
    if one.managed {
      return one.path.hasSuffix("/ca.pem")
        ? "posthouse tls replace-ca"
        : "look for \"cannot renew the certificates\" in the node's log"
    }
    return one.use == "cluster.cert_dir"
      ? "posthouse tls issue --node NAME --out DIR --yes, copy its files there, then systemctl reload posthoused"
      : "renew it, then systemctl reload posthoused"
  }

  /// nil: it is well.
  private static func judge(_ one: AdminCertificateReport, at wall: Int64) -> Finding? {
    let name = "the certificate \(one.path)"
    func finding(_ grade: Finding.Grade, _ text: String) -> Finding {
      Finding(check: "certificates", grade: grade, text: "\(name) \(text)", advice: advice(one))
    }
    if one.endsUnixNs == 0 { return finding(.bad, "cannot be read") }
    let left = one.endsUnixNs - wall
    let ends = Readable.time(one.endsUnixNs)
    if left <= 0 { return finding(.bad, "expired at \(ends): clients refuse it") }
    if one.beginsUnixNs > wall {
      return finding(
        .bad, "is not valid before \(Readable.time(one.beginsUnixNs)): clients refuse it")
    }
    let life = one.beginsUnixNs == 0 ? .max : one.endsUnixNs - one.beginsUnixNs
    let text = "expires in \(span(left)), at \(ends)"
    if left < min(7 * day, life / 6) { return finding(.bad, text) }
    if left < min(30 * day, life / 3) { return finding(.warning, text) }
    return nil
  }
}
