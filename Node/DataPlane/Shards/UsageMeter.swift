package import Engine
package import NodeCore
package import Token

/// The tenants whose usage a shard's engine may hold, and the counts that were last taken from it.
package struct UsageMeter {
  private var last = TenantID.none
  private var taken: [TenantID: (day: UInt32, messages: UInt64, bytes: UInt64)] = [:]

  @inline(__always) mutating func note(_ tenant: TenantID) {
    if tenant == last { return }
    last = tenant
    if taken[tenant] == nil { taken[tenant] = (0, 0, 0) }
  }

  /// Takes the usage counted since the last call, by tenant.
  package mutating func take(from engine: borrowing NodeEngine, at now: Now) -> [UsageDelta] {
    let day = UsageRow.day(now.wall)
    var out: [UsageDelta] = []
    for (tenant, last) in taken {
      let total = engine.usageToday(tenant, at: now)
      let before = last.day == day ? last : (day: day, messages: 0, bytes: 0)
      guard total.messages > before.messages || total.bytes > before.bytes else { continue }
      // A failed write takes its usage back, so one total may be below what was taken while the other is above.
      let messages = max(total.messages, before.messages)
      let bytes = max(total.bytes, before.bytes)
      out.append(
        UsageDelta(
          tenant: tenant, day: day, messages: messages - before.messages,
          bytes: bytes - before.bytes,
          total: UsageReport(
            tenant: tenant, day: day, writer: engine.writer, messages: total.messages,
            bytes: total.bytes)))
      taken[tenant] = (day, messages, bytes)
    }
    return out
  }

  /// The engine counts this tenant from zero again.
  package mutating func reset(_ tenant: TenantID) { taken[tenant]? = (0, 0, 0) }
}

/// The usage that one shard counted for a tenant since it was last asked, and (`total`) since its
/// start.
package struct UsageDelta: Sendable {
  package var tenant: TenantID
  package var day: UInt32
  package var messages: UInt64
  package var bytes: UInt64
  package var total: UsageReport
}
