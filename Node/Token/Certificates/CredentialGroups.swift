internal import Rights

/// Deployed credentials, grouped by the addresses of the relay that they name.
public struct CredentialGroups: Sendable {
  public struct Group: Sendable {
    /// Empty: the addresses are unknown.
    public let url: String
    public let hasClusterCA: Bool
    public fileprivate(set) var count: Int = 0
    /// The first ones, as `tenant/agent`.
    public fileprivate(set) var names: [String] = []
  }

  /// These two bound a node's report. The addresses of further groups count as unknown.
  private static let mostGroups: Int = 128
  private static let namesInGroup: Int = 10

  public private(set) var all: [Group] = []

  /// A credential without a URL is left out, because its agent has the addresses from elsewhere.
  mutating func add(_ seen: SeenCertificate) {
    if seen.url == "" { return }
    let at: Int = index(of: seen.url ?? "", hasClusterCA: seen.caFingerprints?.isEmpty == false)
    all[at].count += 1
    guard all[at].names.count < Self.namesInGroup else { return }
    all[at].names.append("\(seen.certificate.tenant)/\(seen.certificate.agent)")
  }

  private mutating func index(of url: String, hasClusterCA: Bool) -> Int {
    if let known = all.firstIndex(where: { $0.url == url && $0.hasClusterCA == hasClusterCA }) {
      return known
    }
    if all.count >= Self.mostGroups, !url.isEmpty {
      return index(of: "", hasClusterCA: hasClusterCA)
    }
    all.append(Group(url: url, hasClusterCA: hasClusterCA))
    return all.count - 1
  }
}
