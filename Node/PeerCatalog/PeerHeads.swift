public import Base
public import Rights
public import TrustMessages

/// Follows one peer's `HeadFeed`, and decides which heads this cluster stores. The peer says which root a tenant has, as it also
/// says who the tenant's agents are. A restore of the peer does not bring back an older policy of that root.
///
/// A peer sends the head of each tenant that names this cluster in its policy, exports to it, or has got an assertion for
/// it in the last 15 days. A head of another root replaces the stored one, and tenants that trust only the old root then
/// refuse the new one's agents. A head is removed when the peer's list lacks its tenant, or the peer is removed.
public struct PeerHeads: Sendable {
  /// A page whose signatures are checked.
  public struct Page: Sendable {
    fileprivate let page: TrustHeadPage
    fileprivate let heads: [TenantPolicy]

    /// Leaves out invalid heads, so that they hold up no other tenant's. Throws `too_large`.
    public init(_ page: TrustHeadPage) throws(Fault) {
      let most: Int = PeerCatalogLimits.headPageBytes
      guard page.heads.dropLast().reduce(0, { $0 + $1.count }) < most else {
        throw Fault(.tooLarge, "the catalog's page of policies exceeds \(most) bytes")
      }
      self.page = page
      heads = page.heads.compactMap { try? TenantPolicy(decoding: $0) }.filter { !$0.isComplete }
    }
  }

  /// The cursor of the next poll.
  public private(set) var cursor: String = ""
  /// Whether the next page is worth asking for at once.
  public private(set) var hasMore: Bool = false
  /// The tenants with a policy; nil: the peer has not named them to this node.
  private var tenants: Set<String>?
  /// The keys of both are among `tenants`. `omitted` has the sizes of the heads that did not fit.
  private var heads: [String: TenantPolicy] = [:]
  private var omitted: [String: Int] = [:]
  /// The bytes of those heads that exceed `PeerCatalogLimits.assuredHeadBytes`.
  private var largeBytes: Int = 0

  public init() {}

  /// A tenant whose present head is invalid or did not fit.
  public var missingTenant: String? {
    hasMore ? nil : omitted.keys.min() ?? tenants?.lazy.filter { heads[$0] == nil }.min()
  }

  /// `given` nil: a node of 0.3.0 has answered, or one that is starting. The heads stay as they are.
  public mutating func receive(_ given: Page?) {
    hasMore = given?.page.hasMore == true
    guard let given else { return }
    cursor = given.page.cursor
    if let names = given.page.tenants?.names {
      let present: Set<String> = Set(names)
      tenants = present
      heads = heads.filter { present.contains($0.key) }
      omitted = omitted.filter { present.contains($0.key) }
      largeBytes = heads.values.reduce(0) { $0 + Self.cost(of: $1) }
    }
    for head in given.heads where tenants?.contains(head.tenant) == true {
      makeSpace(for: head)
      let total: Int = bytes(with: Self.cost(of: head), for: head.tenant)
      let fits: Bool = total <= PeerCatalogLimits.largeHeadBytes
      omitted[head.tenant] = fits ? nil : head.encoded.count
      guard fits else { continue }
      heads[head.tenant] = head
      largeBytes = total
    }
    // The peer sends everything again once an omitted head fits.
    let hasSpace: Bool = omitted.contains {
      bytes(with: $0.value, for: $0.key) <= PeerCatalogLimits.largeHeadBytes
    }
    if !hasMore, hasSpace { cursor = "" }
  }

  /// Compares the peer's heads with the stored ones, both by the tenants' own names. A nil head is to be removed.
  public func changes(from stored: [String: TenantPolicy]) -> [(
    tenant: String, head: TenantPolicy?
  )] {
    guard let tenants else { return [] }
    var changes: [(tenant: String, head: TenantPolicy?)] = []
    for (tenant, old) in stored {
      let isEvicted: Bool = omitted[tenant] != nil && heads[tenant] == nil && Self.cost(of: old) > 0
      if isEvicted || !tenants.contains(tenant) { changes.append((tenant, nil)) }
    }
    for (tenant, head) in heads {
      // A tenant that is created again with its root may begin at serial 1, so a later signature counts too.
      if let old = stored[tenant], old.rootFingerprint == head.rootFingerprint,
        old == head || !head.isNewer(than: old) && head.signedUnix <= old.signedUnix
      {
        continue
      }
      changes.append((tenant, head))
    }
    return changes
  }

  /// The largest head makes way for a smaller one, so that a few tenants cannot block the revocations of the others.
  private mutating func makeSpace(for head: TenantPolicy) {
    guard bytes(with: Self.cost(of: head), for: head.tenant) > PeerCatalogLimits.largeHeadBytes,
      let largest = heads.values.max(by: { $0.encoded.count < $1.encoded.count }),
      largest.encoded.count > head.encoded.count
    else { return }
    heads[largest.tenant] = nil
    omitted[largest.tenant] = omitted[largest.tenant] ?? largest.encoded.count
    largeBytes -= Self.cost(of: largest)
  }

  private func bytes(with cost: Int, for tenant: String) -> Int {
    largeBytes + cost - (heads[tenant].map(Self.cost) ?? 0)
  }

  private static func cost(of head: TenantPolicy) -> Int {
    head.encoded.count > PeerCatalogLimits.assuredHeadBytes ? head.encoded.count : 0
  }
}
