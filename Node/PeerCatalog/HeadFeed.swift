public import Rights
public import TrustMessages

/// Numbers the changes of the policies whose heads one peer gets, as `ExportFeed` does for exports.
public struct HeadFeed: Sendable {
  private var versions: FeedVersions
  /// By tenant. No two rows have the same version.
  private var rows: [String: (policy: TenantPolicy, version: UInt64)] = [:]
  private var tenants: [String] = []
  private var tenantsVersion: UInt64 = FeedVersions.first

  /// `epoch`: a random number.
  public init(epoch: UInt64) { versions = FeedVersions(epoch: epoch) }

  /// Takes all policies that are shared now, in a stable order.
  public mutating func receive(_ policies: [TenantPolicy]) {
    for policy in policies where rows[policy.tenant]?.policy != policy {
      rows[policy.tenant] = (policy, versions.next())
    }
    if policies.lazy.map(\.tenant).elementsEqual(tenants) { return }
    tenants = policies.map(\.tenant)
    let present: Set<String> = Set(tenants)
    rows = rows.filter { present.contains($0.key) }
    tenantsVersion = versions.next()
  }

  /// The oldest changes after a cursor.
  public func page(since cursor: String) -> TrustHeadPage {
    let known: UInt64 = versions.version(of: cursor)
    var page = TrustHeadPage(cursor: versions.cursor(at: versions.last))
    if tenantsVersion > known { page.tenants = TrustNames(names: tenants) }
    var size: Int = 0
    for row in rows.values.filter({ $0.version > known }).sorted(by: { $0.version < $1.version }) {
      if size >= PeerCatalogLimits.headPageBytes {
        page.cursor = versions.cursor(at: row.version - 1)
        page.hasMore = true
        break
      }
      size += row.policy.encodedHead.count
      page.heads.append(row.policy.encodedHead)
    }
    return page
  }
}
