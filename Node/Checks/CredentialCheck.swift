import AdminMessages

extension CredentialReach {
  public static let remedy: String =
    "renew each on a node or with --url, and deploy it: posthouse credential renew FILE --root ROOT --out FILE"
}

extension Check {
  /// The line only warns, because running agents, and those with a directory, know further nodes.
  static let credentialAddresses: Check = Check(name: "credentials") { health in
    guard let members = health.members else { return [] }
    let reach: CredentialReach = CredentialReach(members, health.status)
    let byRisk = Dictionary(grouping: health.reports.flatMap(\.credentials), by: reach.risk)
    let texts: [String] = byRisk.compactMap { risk, groups in
      switch risk {
      case nil: nil
      case .noNode?: "these credentials name no node that stays in the cluster: \(groups.names)"
      case .oneNode(let name)?: "these credentials name only node \(name): \(groups.names)"
      case .oneRegion(let name)?: "these credentials name only region \(name): \(groups.names)"
      }
    }
    return texts.sorted().map {
      Finding(check: "credentials", grade: .warning, text: $0, advice: CredentialReach.remedy)
    }
  }
}
