package import AdminMessages
import Engine
package import NodeCore
import Token

/// Counts the names other than lanes that hash into a region's pool, and so depend on that region.
package enum PoolCensus {
  /// Rows that one count reads in a slot and table. A fuller slot is undercounted.
  private static let rowLimit = 10_000
  private static let exampleCount = 3

  /// Counts in the slots of its region's pool that this node owns. `done` runs on any thread, with nil if the node owns none
  /// or cannot read them.
  package static func count(
    at own: NodeID, by map: RingMap, in store: Store,
    _ done: @escaping @Sendable (AdminPooledNames?) -> Void
  ) {
    let pool = map.node(own).flatMap { map.regions.pool(of: $0.region) }
    let slots = (pool?.slots ?? []).filter { map.owner(of: $0) == own }
    if slots.isEmpty { return done(nil) }
    store.read { store in done(try? count(slots, in: store)) }
  }

  private static func count(_ slots: [UInt16], in store: Store) throws(Fault) -> AdminPooledNames {
    var channels: [String] = []
    var orgs: [String] = []
    for slot in slots {
      var left = rowLimit
      let first = [StateKind.name] + bigEndianBytes(slot << UInt16(16 - Limits.slotBits))
      try unsafe store.scan(.state, from: first, to: [StateKind.name + 1]) { key, value in
        guard let (id, name, _) = unsafe ChannelInventory.name(key, value), id.slot == slot
        else { return false }
        if QueueName(log: name)?.lane == nil { channels.append(name) }
        left -= 1
        return left > 0
      }
      left = rowLimit
      let tenants = TokenRows.tenants(in: slot)
      try unsafe store.scan(.tokens, from: tenants.from, to: tenants.to) { key, value in
        let row = unsafe Row(key: Array(key), value: Array(value))
        if let org = TokenRows.tenantName(row) { orgs.append(org) }
        left -= 1
        return left > 0
      }
    }
    return AdminPooledNames(
      channels: UInt32(channels.count), tenants: UInt32(orgs.count),
      examples: Array((orgs + channels).prefix(exampleCount)))
  }
}
