public import Base
internal import Digest
public import Rights
internal import Trust
internal import TrustMessages

/// The tenants of this cluster whose agents sign in at one peer, and so may have jobs there.
///
/// A visit is stored as a former guest whose tenant has no cluster, because a node of 0.3.0 reads and ignores such a record.
struct Visitors {
  /// A tenant's record is written again after this time.
  private static let refreshSeconds: Int64 = 86_400

  private var visits: [String: (record: RecordID, time: Instant)] = [:]

  mutating func put(_ record: KeyRecord) {
    if let tenant = record.visitor { visits[tenant] = (record.id, record.created) }
  }

  mutating func drop(_ record: KeyRecord) {
    if let tenant = record.visitor { visits[tenant] = nil }
  }

  func contains(_ tenant: String, at now: Now) -> Bool {
    hasVisit(of: tenant, within: TrustLimits.banSeconds + Self.refreshSeconds, at: now)
  }

  /// At the limit, the tenant that has stayed away longest makes way.
  func note(_ tenant: String, of peer: TenantID, entropy: [UInt8], at now: Now) -> Decision {
    if hasVisit(of: tenant, within: Self.refreshSeconds, at: now) { return .trust(.done(false)) }
    var change = Change(.done(true))
    if visits[tenant] == nil, visits.count >= TrustLimits.sharedPolicies,
      let oldest = visits.values.min(by: { $0.time < $1.time })
    {
      change.mutations.append(.dropKey(peer, oldest.record))
    }
    let id: RecordID = visits[tenant]?.record ?? RecordID(entropy, at: 0)
    change.mutations.append(
      .putKey(peer, KeyRecord(id, .formerGuest(TrustGuest(tenant: tenant)), at: now)))
    return .change(change)
  }

  private func hasVisit(of tenant: String, within seconds: Int64, at now: Now) -> Bool {
    visits[tenant].map { now.wall - $0.time < .seconds(seconds) } ?? false
  }
}

extension KeyRecord {
  fileprivate var visitor: String? {
    guard case .formerGuest(let guest) = role, isOrgName(guest.tenant) else { return nil }
    return guest.tenant
  }
}

extension TokenEngine {
  /// The policies whose heads a peer gets, by their tenants' names: of the tenants that name the peer, export to it or visit it.
  public func policies(sharedWith name: String, in rights: RightsTable, at now: Now)
    -> [TenantPolicy]
  {
    guard let peer = try? accounts.peers.peer(name) else { return [] }
    let shared: [TenantPolicy] = rights.ownPolicies.filter {
      $0.names(peer: name) || peer.exports.hasExports(of: $0.tenant)
        || peer.visitors.contains($0.tenant, at: now)
    }
    return Array(shared.sorted { $0.tenant < $1.tenant }.prefix(TrustLimits.sharedPolicies))
  }
}
