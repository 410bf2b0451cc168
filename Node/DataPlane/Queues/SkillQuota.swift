import Digest
package import Engine
package import NodeCore

/// Counts each tenant's skills against its limit. From any loop.
///
/// This node's count is exact. The other nodes' counts are about a second old, so a burst can pass the limit by that much.
///
/// A skill counts from its first worker until its queue is deleted or expires, whether or not it is in memory. Its lanes do not
/// count, nor does a name that was only called. A node counts its stored queues anew after a start or a failover, and skills
/// that are created meanwhile can pass the limit too. Existing skills keep working under a lowered limit.
package final class SkillQuota: Sendable {
  /// No value is 0.
  private let counts: Guarded<[OrgHash: UInt64]> = Guarded([:])
  private let elsewhere: Guarded<[OrgHash: UInt64]> = Guarded([:])
  private let limits: Guarded<[OrgHash: UInt64]> = Guarded([:])
  /// For tenants without a limit of their own; 0: no limit.
  private let defaultLimit: UInt64

  init(defaultLimit: UInt64) { self.defaultLimit = defaultLimit }

  /// The skills whose main queues this node owns.
  package var own: [OrgHash: UInt64] { counts.value }

  /// Counts main queues that join this node, or with a negative number leave it.
  package func add(_ change: Int, to tenant: String) {
    let org: OrgHash = componentHash(tenant)
    counts.change {
      let count: Int = Int($0[org] ?? 0) + change
      $0[org] = count > 0 ? UInt64(count) : nil
    }
  }

  /// Takes the tenants' own limits, and their skills at other nodes.
  package func receive(limits: [OrgHash: UInt64], elsewhere: [OrgHash: UInt64]) {
    self.limits.value = limits
    self.elsewhere.value = elsewhere
  }

  /// The tenant's skills on all nodes.
  package func count(of tenant: String) -> UInt64 {
    let org: OrgHash = componentHash(tenant)
    return (counts.value[org] ?? 0) &+ (elsewhere.value[org] ?? 0)
  }

  /// 0: no limit.
  package func limit(of tenant: String) -> UInt64 {
    limits.value[componentHash(tenant)] ?? defaultLimit
  }

  /// Throws `quota_exceeded` if the tenant may not create another skill.
  package func admitSkill(of tenant: String) throws(Fault) {
    let most: UInt64 = limit(of: tenant)
    if most == 0 || count(of: tenant) < most { return }
    throw Fault(
      .quotaExceeded,
      "tenant \(tenant) has reached its limit of \(most) \(most == 1 ? "skill" : "skills"): an operator raises it with "
        + "`posthouse tenant quota \(tenant) --skills N`, or removes a skill with `posthouse queue delete`"
    )
  }
}

extension Shard {
  package var skillQuota: SkillQuota { plane.skillQuota }
}
