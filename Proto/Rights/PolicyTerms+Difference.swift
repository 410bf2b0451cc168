import Base

extension PolicyTerms {
  /// Returns one line for each rule, in a fixed order.
  package func lines(owner: String) -> [String] {
    var lines: [String] = requiresCertificates ? ["require certificates"] : []
    for entry in revoked {
      let time: String =
        entry.issuedAtUnix.map { " issued at " + timeText($0) }
        ?? entry.issuedBeforeUnix.map { " issued before " + timeText($0) } ?? ""
      lines.append("revoke \(entry.agent.text(owner: owner).debugDescription)\(time)")
    }
    for (tenant, roots) in partners.sorted(by: { $0.key < $1.key }) {
      lines += roots.map { "partner \(tenant) has the root \($0)" }
    }
    for (skill, list) in callers.inOrder {
      lines.append("skill \(skill) admits only the listed callers")
      for rule in list {
        let rate: String = rule.rate.map { " at \(rateText($0)) a second" } ?? ""
        lines.append("skill \(skill) admits \(rule.who.text(owner: owner).debugDescription)\(rate)")
      }
    }
    for (skill, entry) in generations.inOrder {
      if entry.active > 1 { lines.append("skill \(skill) uses generation \(entry.active)") }
      if let next = entry.next { lines.append("skill \(skill) distributes generation \(next)") }
    }
    return lines
  }

  /// Returns the removed rules after `- `, and then the added ones after `+ `.
  public func difference(from old: PolicyTerms, owner: String) -> [String] {
    let before: [ExactText] = old.lines(owner: owner).map { ExactText($0) }
    let after: [ExactText] = lines(owner: owner).map { ExactText($0) }
    let unchanged: Set<ExactText> = Set(before).intersection(after)
    return before.filter { !unchanged.contains($0) }.map { "- " + $0.text }
      + after.filter { !unchanged.contains($0) }.map { "+ " + $0.text }
  }
}

/// Returns a time as in RFC 3339.
package func timeText(_ unixSeconds: Int64) -> String {
  let time: Int64 = min(max(unixSeconds, 0), 1 << 33)
  let parts: [Int64] = [time / 3_600 % 24, time / 60 % 60, time % 60]
  let clock: String = parts.map { $0 < 10 ? "0\($0)" : "\($0)" }.joined(separator: ":")
  return "\(CivilDate(daysSince1970: Int(clamping: time / 86_400)).text)T\(clock)Z"
}

/// Returns a rate within `CredentialLimits.callerRates` with up to six decimals. Embedded Swift prints no `Double`.
package func rateText(_ rate: Double) -> String {
  let millionths = Int64(rate * 1_000_000 + 0.5)
  var decimals = String("\(millionths % 1_000_000 + 1_000_000)".dropFirst())
  while decimals.last == "0" { decimals.removeLast() }
  return "\(millionths / 1_000_000)" + (decimals.isEmpty ? "" : "." + decimals)
}
