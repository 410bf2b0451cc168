internal import AdminMessages

extension Check {
  /// Tenants that the line names; it counts the others.
  private static let namedTenants = 5

  /// Tenants that are near a limit, or have reached it. Only a warning: the limit protects the others.
  ///
  /// A tenant is near a limit from 80%. It is over the limit from 100%, or for a minute after a request was refused.
  static let limits = Check(name: "limits") { health in
    let uses = health.reports.flatMap(\.limitUses).filter { $0.most > 0 }
      .sorted { ($1.share, $0.tenant) < ($0.share, $1.tenant) }
    guard let first = uses.first else { return [] }
    let more = uses.count > namedTenants ? ["and at least \(uses.count - namedTenants) more"] : []
    var advice = "to raise it: posthouse tenant quota \(first.tenant) --\(first.limit) "
    advice += first.isSize ? "SIZE" : "N"
    if first.limit == "stored" {
      advice += "; to free space: posthouse tenant retention \(first.tenant) --age DURATION"
    }
    let texts = uses.prefix(namedTenants).map(\.text) + more
    return [
      Finding(check: "limits", grade: .warning, text: texts.joined(separator: "; "), advice: advice)
    ]
  }
}

extension AdminLimitUse {
  fileprivate var share: Double { Double(used) / Double(most) }
  fileprivate var isSize: Bool { limit == "stored" || limit == "bytes" }

  fileprivate var text: String {
    if limit == "calls" { return "\(tenant) is over its limit of \(most) calls a second" }
    let what = limit == "stored" ? "stored bytes" : limit == "skills" ? limit : "\(limit) a day"
    let figures = [used, most].map { isSize ? Readable.size($0) : "\($0)" }
    return "\(tenant) is \(used >= most ? "over" : "near") its limit of \(what) "
      + "(\(figures.joined(separator: " of ")))"
  }
}
