public import Base
internal import Digest
internal import Trust
internal import TrustMessages

// Issuers, rules, cards, exports and guests are keys without a secret. So they are stored, replicated, revoked on every node,
// and revoked again after a restore, as API keys are. A tenant's account has its issuers and rules. The account `@` has this
// cluster's card; `@cluster` has a peer's card, the exports to it, and its guests. `Accounts` hands each written record to
// `Issuers` or `Peers`, which decide on them.

extension TenantID {
  /// The account of this cluster's card. Its node has the accounts of all peers.
  public static let federation = TenantID(org: "@")
}

extension TenantRecord {
  /// False for the accounts of this cluster and of its peers.
  var isTenant: Bool { !org.hasPrefix("@") }
}

extension Instant {
  var unixSeconds: Int64 { nanoseconds / 1_000_000_000 }
  var unixMs: Int64 { nanoseconds / 1_000_000 }
}

extension KeyRecord {
  /// No secret has its digest.
  init(_ id: RecordID, _ role: TrustRecord.Kind, scopes: Scopes = .channels, at now: Now) {
    self.init(
      id: id, digest: [UInt8](repeating: 0, count: 32), label: "", scopes: scopes,
      created: now.wall, role: role)
  }

  var isApiKey: Bool { role == nil }
  var issuer: TrustIssuer? { if case .issuer(let value) = role { value } else { nil } }
  var rule: TrustRule? { if case .rule(let value) = role { value } else { nil } }
  var card: TrustCard? { if case .card(let value) = role { value } else { nil } }
  var export: TrustExport? { if case .export(let value) = role { value } else { nil } }
  var guest: TrustGuest? { if case .guest(let value) = role { value } else { nil } }
  var successor: TrustSuccessor? { if case .successor(let value) = role { value } else { nil } }
  /// Empty: the key is no guest's.
  var guestName: String { guest?.name ?? "" }

  /// Whether a guest's key may make way for another.
  func isIdle(at now: Now) -> Bool {
    revoked == nil && now.wall - (lastUsed ?? created) > .seconds(TrustLimits.guestIdleSeconds)
  }

  /// The key in the form in which its revocation leaves its guest free to sign in with another.
  var withoutGuest: KeyRecord {
    var key = self
    if let guest { key.role = .formerGuest(TrustGuest(tenant: guest.tenant, agent: guest.agent)) }
    return key
  }
}

extension Collection<KeyRecord> {
  /// The records that pass a test, oldest first. It sorts their positions, as a record is large and costly to move.
  func oldestFirst(where isIncluded: (KeyRecord) -> Bool) -> [KeyRecord] {
    let records = filter(isIncluded)
    let ages = records.map { ($0.created.nanoseconds, $0.id.value) }
    return ages.indices.sorted { ages[$0] < ages[$1] }.map { records[$0] }
  }

  /// The active records of one kind, oldest first.
  func active<Value>(_ kind: (KeyRecord) -> Value?, at now: Now) -> [(key: KeyRecord, value: Value)]
  {
    oldestFirst { $0.isActive(now.wall) }.compactMap { key in kind(key).map { (key, $0) } }
  }
}

extension Account {
  /// The changes that make space for one more key: a dead key is dead without its row too, but a revoked guest is not.
  /// Tombstones and the visits of keys have their own bounds.
  func spaceForKey(at now: Now) throws(Fault) -> [Mutation] {
    let most = record.isTenant ? Limits.keysPerTenant : TrustLimits.recordsOfPeer
    let counted = keys.values.lazy.filter { $0.keyVisit == nil && !$0.isTombstone }
    if keys.count < most || counted.count < most { return [] }
    let spare = counted.filter { $0.guest == nil ? !$0.isActive(now.wall) : $0.isIdle(at: now) }
    if let oldest = spare.min(by: { ($0.created, $0.id) < ($1.created, $1.id) }) {
      return [.dropKey(record.id, oldest.id)]
    }
    throw record.isTenant
      ? Fault(.conflict, "the tenant has \(most) keys: revoke one")
      : Fault(.quotaExceeded, "peer \(record.org.dropFirst()) has \(most) guests and exports")
  }
}

extension Change {
  init(_ answer: TrustAnswer.Kind) { self.init(mutations: [], reply: .trust(answer)) }

  /// Revokes a key, and has its streams closed.
  mutating func revoke(_ key: KeyRecord, of account: TenantID, at now: Now) {
    var key = key
    key.revoked = now.wall
    mutations.append(.putKey(account, key))
    effects.append(.keyEnded(account, key.id, guest: key.guestName))
  }
}

/// The latest expiry of each exchanged token that was renewed. Not persisted: after a failover, streams close at the expiry
/// that their nodes know, and are opened again.
struct Renewals {
  private var expiries: [UInt64: Int64] = [:]
  private var prunedAt: Int64 = 0

  subscript(session: UInt64) -> Int64 { expiries[session] ?? 0 }

  mutating func renew(_ session: UInt64, until expiry: Int64, at now: Int64) {
    if abs(now - prunedAt) > 60 {
      expiries = expiries.filter { $0.value > now }
      prunedAt = now
    }
    if expiries.count < TrustLimits.renewals || expiries[session] != nil {
      expiries[session] = max(self[session], expiry)
    }
  }
}
