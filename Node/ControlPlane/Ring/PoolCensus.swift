package import AdminMessages
import DataPlane
import Digest
import Engine
package import NodeCore
import Token

/// Finds the names that depend on one region by their hash: they share a slot with a pool of version 0.3.0 or a bound tenant.
package enum PoolCensus {
  /// Rows that one count reads in a slot and table. A fuller slot is undercounted.
  private static let rowLimit = 10_000
  private static let listedNames = 100

  /// Counts in those of these slots that this node owns. `done` runs on any thread, with nil if the node owns none
  /// or cannot read them.
  package static func count(
    at own: NodeID, by map: RingMap, in store: Store,
    _ done: @escaping @Sendable (AdminPooledNames?) -> Void
  ) {
    let regions: RingRegions = map.regions
    let slots: [UInt16] = Set(regions.pooledSlots(among: map.nodes).keys)
      .union(regions.regionsOfSlots.keys)
      .filter { Int($0) < map.hashSlotCount && map.owner(of: $0) == own }.sorted()
    if slots.isEmpty { return done(nil) }
    store.read { store in done(try? count(slots, by: regions, in: store)) }
  }

  private static func count(_ slots: [UInt16], by regions: RingRegions, in store: Store)
    throws(Fault) -> AdminPooledNames
  {
    let bound: Set<String> = Set(regions.bindings.filter(\.isBound).map(\.org))
    let boundHashes: Set<UInt64> = Set(bound.map { componentHash($0) })
    func isUnbound(_ name: String, _ family: Family) -> Bool {
      if family != .skytale { return !boundHashes.contains(SlimChannel.orgHash(ofText: name)) }
      return QueueName(log: name)?.lane == nil
        && !bound.contains(ChannelName(stored: name)?.org ?? "")
    }
    var channels: [String] = []
    var orgs: [String] = []
    for slot in slots {
      var left = rowLimit
      let first = [StateKind.name] + SlotSpace.firstKey(of: slot)
      try unsafe store.scan(.state, from: first, to: [StateKind.name + 1]) { key, value in
        guard let (id, name, family) = unsafe ChannelInventory.name(key, value), id.slot == slot
        else { return false }
        if isUnbound(name, family) { channels.append(name) }
        left -= 1
        return left > 0
      }
      left = rowLimit
      let tenants = TokenRows.tenants(in: slot)
      try unsafe store.scan(.tokens, from: tenants.from, to: tenants.to) { key, value in
        let row = unsafe Row(key: Array(key), value: Array(value))
        if let org = TokenRows.tenantName(row), !bound.contains(org) { orgs.append(org) }
        left -= 1
        return left > 0
      }
    }
    return AdminPooledNames(
      channels: UInt32(channels.count), tenants: UInt32(orgs.count),
      examples: Array((orgs + channels).prefix(listedNames)))
  }
}
