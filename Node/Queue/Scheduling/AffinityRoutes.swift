import Base
import ChannelMessages

/// Which worker has which affinity key.
///
/// Hashing keys onto workers would move some whenever a replica joins. So each key has a route: a row in the log, which
/// survives a failover and expires as a result does. A full table forgets a route by the clock (second chance) algorithm.
///
/// The first lease of a key writes its route. The key stays with that worker until the worker drains, stalls, falls silent,
/// is set aside or does not accept a call.
struct AffinityRoutes {
  /// The routes that a queue keeps while its tenant is short of memory.
  static let mostWhileShort = 4_096
  /// Milliseconds for which a used route is not written again.
  private static let slack: Int64 = 3_600_000
  /// The keys of all routes, in the order in which they are looked at. May name keys twice, or keys without a route.
  private var clock = Fifo<[UInt8]>()

  static func worker(of affinity: UInt64, in table: CallTable) -> UInt64? {
    affinity == 0 ? nil : table.calls[bigEndianBytes(affinity)]?.row.worker
  }

  mutating func restore(_ route: Call) { clock.append(route.row.id) }

  /// Returns the rows to write, so that the key belongs to the worker.
  mutating func assign(
    _ affinity: UInt64, to worker: Worker, in table: CallTable, at now: Now
  ) -> [QueueCall] {
    let id = bigEndianBytes(affinity)
    let known = table.calls[id]
    let end = (known?.time(now) ?? now.unixMilliseconds) + Limits.queueRouteSeconds * 1_000
    let row = QueueCall(
      id: id, state: .route, untilUnixMs: end + Self.slack, worker: worker.id,
      leaseMs: worker.leaseMilliseconds)
    if let known {
      known.wasUsed = true
      return known.row.worker == worker.id && known.row.untilUnixMs >= end ? [] : [row]
    }
    defer { clock.append(id) }
    if clock.count > 2 * table.count(.route) + 64 { dropExpired(table.calls) }
    guard table.count(.route) >= Limits.queueRoutes, let removal = forgetOne(in: table) else {
      return [row]
    }
    return [removal, row]
  }

  /// Returns the row that removes a route which has not been used lately; nil: there is no route.
  mutating func forgetOne(in table: CallTable) -> QueueCall? {
    while let oldest = clock.pop() {
      guard let route = table.calls[oldest] else { continue }
      guard exchange(&route.wasUsed, with: false) else { return QueueCall(id: oldest) }
      clock.append(oldest)
    }
    return nil
  }

  private mutating func dropExpired(_ rows: ResidentCalls) {
    var seen: Set<[UInt8]> = []
    clock = Fifo(clock.filter { rows[$0] != nil && seen.insert($0).inserted })
  }
}
