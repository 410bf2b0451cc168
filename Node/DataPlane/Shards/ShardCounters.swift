import Digest
package import NodeCore

/// The keys and tenants that may not open a stream although a JWT of theirs may still be in date.
package struct RevokedPrincipals: Sendable {
  package var keys: Set<RecordID> = []
  package private(set) var tenants: Set<TenantID> = []
  /// The members of `tenants` that are deleted. The others are suspended.
  private var deleted: Set<TenantID> = []
  /// When other nodes' tenants were created under a deleted tenant's name: an earlier JWT is the deleted one's.
  package var recreated: [TenantID: Instant] = [:]

  /// Why this one may not; nil: it may.
  package func fault(_ principal: Principal) -> Fault? {
    if keys.contains(principal.key) { return Fault(.keyRevoked) }
    guard tenants.contains(principal.account) else { return nil }
    return Self.fault(isDeleted: deleted.contains(principal.account), isPeer: principal.isOfPeer)
  }

  /// The refusal for the agents of a tenant, or of a peer, that is suspended or deleted.
  package static func fault(isDeleted: Bool, isPeer: Bool) -> Fault {
    guard isDeleted else { return Fault(.tenantSuspended) }
    return Fault(.unauthorized, isPeer ? "the peer was removed" : "the tenant was deleted")
  }

  package mutating func add(_ tenant: TenantID, isDeleted: Bool) {
    tenants.insert(tenant)
    if isDeleted { deleted.insert(tenant) } else { deleted.remove(tenant) }
  }

  /// Returns whether the tenant was refused.
  package mutating func remove(_ tenant: TenantID) -> Bool {
    deleted.remove(tenant)
    return tenants.remove(tenant) != nil
  }

  func contains(_ principal: Principal) -> Bool { fault(principal) != nil }
  func containsTenant(of principal: Principal) -> Bool { tenants.contains(principal.account) }

  package init() {}
}

/// Counted on one loop, read by the scrape through the loop.
package struct ShardCounters: Sendable {
  package var published = 0
  package var publishedBytes = 0
  package var delivered = 0
  package var deliveredBytes = 0
  var answersAccepted = 0
  package var answersRefused = 0
  package var commitsRefused = 0
  package var generations = 0
  package var withoutRight = 0
  package var coverFrames = 0
  package var slowSubscribers = 0
  package var dropped = 0
  package var damaged = 0
  package var streamsOpened = 0
  package var streamsRefused = 0

  static func + (a: ShardCounters, b: ShardCounters) -> ShardCounters {
    var sum = a
    sum.published += b.published
    sum.publishedBytes += b.publishedBytes
    sum.delivered += b.delivered
    sum.deliveredBytes += b.deliveredBytes
    sum.answersAccepted += b.answersAccepted
    sum.answersRefused += b.answersRefused
    sum.commitsRefused += b.commitsRefused
    sum.generations += b.generations
    sum.withoutRight += b.withoutRight
    sum.coverFrames += b.coverFrames
    sum.slowSubscribers += b.slowSubscribers
    sum.dropped += b.dropped
    sum.damaged += b.damaged
    sum.streamsOpened += b.streamsOpened
    sum.streamsRefused += b.streamsRefused
    return sum
  }
}
