import Digest
package import NodeCore

/// The keys and tenants that may not open a stream although a JWT of theirs may still be in date.
package struct RevokedPrincipals: Sendable {
  package var keys: Set<RecordID> = []
  package var tenants: Set<TenantID> = []
  /// When other nodes' tenants were created under a deleted tenant's name: an earlier JWT is the deleted one's.
  package var recreated: [TenantID: Instant] = [:]

  /// Why this one may not; nil: it may.
  package func fault(_ principal: Principal) -> Fault? {
    if keys.contains(principal.key) { return Fault(.keyRevoked) }
    if tenants.contains(principal.account) { return Fault(.tenantSuspended) }
    return nil
  }

  func contains(_ principal: Principal) -> Bool { fault(principal) != nil }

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
