public import Base
internal import Digest
public import Rights
internal import Trust
public import TrustMessages

/// The tenants of this cluster whose agents sign in at one peer, and so may have jobs there, and the keys from which they may
/// have tokens there.
///
/// A visit is stored as a former guest, because older nodes read and ignore such a record. That of a tenant has a tenant without
/// a cluster. That of a key has only `visit`.
struct Visitors {
  /// A tenant's record is written again after this time.
  private static let refreshSeconds: Int64 = 86_400
  /// The same for a key's record.
  private static let keyRefresh: Interval = .minutes(10)
  /// Outdated records of keys that one write drops.
  private static let droppedKeys: Int = 16

  private struct KeyVisit {
    var record: RecordID
    var time: Instant
    var tenant: String
    /// Zero: the tenant is the first of its name.
    var tenantCreated: Instant

    /// Whether an assertion or a token of the key may still be valid at the peer.
    func isRecent(at now: Now) -> Bool {
      now.wall < time + Visitors.keyRefresh + Successors.overlap
    }
  }

  private var visits: [String: (record: RecordID, time: Instant)] = [:]
  private var keyVisits: [RecordAddress: KeyVisit] = [:]

  mutating func put(_ record: KeyRecord) {
    if let tenant = record.visitor { visits[tenant] = (record.id, record.created) }
    guard let visit = record.keyVisit, let key = RecordAddress(visit.keyID) else { return }
    keyVisits[key] = KeyVisit(
      record: record.id, time: record.created, tenant: visit.tenant,
      tenantCreated: Instant(nanoseconds: visit.tenantCreatedUnixNs))
  }

  mutating func drop(_ record: KeyRecord) {
    if let tenant = record.visitor { visits[tenant] = nil }
    if let key = record.keyVisit.flatMap({ RecordAddress($0.keyID) }) { keyVisits[key] = nil }
  }

  func contains(_ tenant: String, at now: Now) -> Bool {
    hasVisit(of: tenant, within: TrustLimits.banSeconds + Self.refreshSeconds, at: now)
  }

  /// The recent keys that `isRevoked` picks by their address and their tenant's creation, with their tenants. In no order.
  func keys(at now: Now, where isRevoked: (RecordAddress, Instant) -> Bool)
    -> [(key: RecordAddress, tenant: String)]
  {
    keyVisits.compactMap { key, visit in
      visit.isRecent(at: now) && isRevoked(key, visit.tenantCreated) ? (key, visit.tenant) : nil
    }
  }

  /// Throws `quota_exceeded` for a key that cannot be recorded, as its revocation would not reach the peer.
  func note(_ visit: TrustVisit, of peer: TenantID, entropy: [UInt8], at now: Now) throws(Fault)
    -> Decision
  {
    var change = Change(.done(true))
    change.mutations = noteTenant(visit.tenant, of: peer, newID: RecordID(entropy, at: 0), at: now)
    change.mutations += try noteKey(visit, of: peer, newID: RecordID(entropy, at: 8), at: now)
    return change.mutations.isEmpty ? .trust(.done(false)) : .change(change)
  }

  /// At the limit, the tenant that has stayed away longest makes way.
  private func noteTenant(_ tenant: String, of peer: TenantID, newID: RecordID, at now: Now)
    -> [Mutation]
  {
    if hasVisit(of: tenant, within: Self.refreshSeconds, at: now) { return [] }
    var mutations: [Mutation] = []
    if visits[tenant] == nil, visits.count >= TrustLimits.sharedPolicies,
      let oldest = visits.values.min(by: { $0.time < $1.time })
    {
      mutations.append(.dropKey(peer, oldest.record))
    }
    let id: RecordID = visits[tenant]?.record ?? newID
    return mutations + [
      .putKey(peer, KeyRecord(id, .formerGuest(TrustGuest(tenant: tenant)), at: now))
    ]
  }

  private func noteKey(_ visit: TrustVisit, of peer: TenantID, newID: RecordID, at now: Now)
    throws(Fault) -> [Mutation]
  {
    guard let key = RecordAddress(visit.keyID) else { return [] }
    let known = keyVisits[key]
    if let known, now.wall < known.time + Self.keyRefresh { return [] }
    let others = keyVisits.values.filter { $0.record != known?.record }
    let recent = others.filter { $0.isRecent(at: now) }
    guard recent.count < TrustLimits.visitingKeys,
      recent.count(where: { $0.tenant == visit.tenant }) < TrustLimits.visitingKeysOfTenant
    else {
      throw Fault(.quotaExceeded, "too many keys have lately signed in at peer \(visit.peer)")
    }
    let outdated = others.filter { !$0.isRecent(at: now) }.map(\.record).sorted()
    let record = KeyRecord(known?.record ?? newID, .formerGuest(TrustGuest(visit: visit)), at: now)
    return outdated.prefix(Self.droppedKeys).map { Mutation.dropKey(peer, $0) } + [
      .putKey(peer, record)
    ]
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

  var keyVisit: TrustVisit? { if case .formerGuest(let guest) = role { guest.visit } else { nil } }
}

extension TokenEngine {
  /// The keys whose tokens a peer has to revoke; nil: there are none. `logs` nil: this node has every tenant.
  public func revokedKeys(visiting name: String, logs: RevocationLogs?, at now: Now)
    -> TrustRevokedKeys?
  {
    guard let peer = try? accounts.peers.peer(name) else { return nil }
    let ids = revokedVisitors(of: peer, logs, at: now).map(\.key.description).sorted()
    if ids.isEmpty { return nil }
    return TrustRevokedKeys(
      ids: Array(ids.prefix(TrustLimits.visitingKeys)), unixMs: now.wall.unixMs)
  }

  /// The peers that have to revoke tokens of a tenant, by name.
  public func peers(revoking tenant: String, logs: RevocationLogs?, at now: Now) -> [String] {
    accounts.peers.all.filter { peer in
      revokedVisitors(of: peer, logs, at: now).contains { $0.tenant == tenant }
    }.map(\.card.name)
  }

  private func revokedVisitors(of peer: Peer, _ logs: RevocationLogs?, at now: Now)
    -> [(key: RecordAddress, tenant: String)]
  {
    peer.visitors.keys(at: now) { key, tenantCreated in
      if let logs { return logs.isRevoked(key, tenantCreated: tenantCreated) }
      guard let account = accounts[key.tenant], account.record.state == .active else { return true }
      return account.keys[key.record]?.isActive(now.wall) != true
    }
  }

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
