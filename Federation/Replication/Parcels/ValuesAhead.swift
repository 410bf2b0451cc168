public import Base
import Ring

/// Bytes that a later write of a slot is expected to contain.
public struct ValueAhead: Sendable {
  /// Unique in the process.
  public let token: UInt64
  public let data: [UInt8]
  public let slot: UInt16
  /// The sender. Tenants take turns on a link, and so do a tenant's clients.
  public let tenant: TenantID
  public let client: UInt64

  public init(token: UInt64, data: [UInt8], slot: UInt16, tenant: TenantID, client: UInt64) {
    self.token = token
    self.data = data
    self.slot = slot
    self.tenant = tenant
    self.client = client
  }
}

/// The values that one follower gets ahead of their writes. A value stands for a part of a write only if all bytes are equal,
/// so a wrong expectation costs nothing but bandwidth.
struct ValuesAhead: Sendable {
  /// The leader's ticks for which a value waits for its write.
  private static let lifeTicks: Int = 20
  /// The comparisons for each byte of a write, after which the search ends. Clients choose the bytes.
  private static let effort: Int = 4
  /// A lookup of the values that begin at a place counts as so many comparisons.
  private static let lookupEffort: Int = 8

  private var values: [UInt64: (data: [UInt8], parcel: UInt64)] = [:]
  /// The values whose writes are about to come, in that order. No list is empty.
  private var due = SlotTable<[(token: UInt64, tick: Int)]>()
  private var ticks: Int = 0
  private var bytes: Int = 0

  var expectsWrite: Bool { !due.isEmpty }

  func parcel(of token: UInt64) -> UInt64? { values[token]?.parcel }

  mutating func add(_ value: ValueAhead, to parcels: inout ParcelSender) {
    guard bytes < Limits.aheadMostBytes else { return }
    let line = ParcelSender.Line(
      share: .valuesAhead(of: value.tenant), slot: value.slot, client: value.client)
    values[value.token] = (value.data, parcels.add(value.data[...], to: line))
    bytes += value.data.count
  }

  mutating func expectWrite(of token: UInt64, in slot: UInt16) {
    guard values[token] != nil else { return }
    if due[slot] == nil { due[slot] = [] }
    due[slot]!.append((token, ticks))
  }

  mutating func remove(_ token: UInt64, from parcels: inout ParcelSender) {
    guard let value = values.removeValue(forKey: token) else { return }
    bytes -= value.data.count
    parcels.release(value.parcel)
  }

  mutating func removeAll(from parcels: inout ParcelSender) {
    for token in values.keys.sorted() { remove(token, from: &parcels) }
    due = [:]
  }

  mutating func receiveTick(_ parcels: inout ParcelSender) {
    ticks += 1
    for (slot, list) in due {
      for one in list where ticks - one.tick > Self.lifeTicks { remove(one.token, from: &parcels) }
      prune(slot)
    }
  }

  /// Returns the places of values in a write of the slot, ascending. The caller releases their parcels.
  mutating func take(foundIn rows: [UInt8], of slot: UInt16) -> [ParcelRange] {
    guard rows.count >= Limits.aheadLeastBytes, let list = due[slot] else { return [] }
    // Values become due in the order of their arrival, which need not be their order in the write.
    let tokens = list.map(\.token).filter { values[$0] != nil }.sorted()
    var byHead = Dictionary(grouping: tokens) { Self.head(of: values[$0]!.data, at: 0) }
    var isFirstByte = [Bool](repeating: false, count: 256)
    for token in tokens { isFirstByte[Int(values[token]!.data[0])] = true }
    var found: [ParcelRange] = []
    var effort: Int = Self.effort * rows.count
    var start: Int = 0
    while start + Limits.aheadLeastBytes <= rows.count, found.count < tokens.count, effort > 0 {
      guard isFirstByte[Int(rows[start])] else {
        start += 1
        continue
      }
      effort -= Self.lookupEffort
      let head = Self.head(of: rows, at: start)
      let place = byHead[head]?.firstIndex { Self.has(rows, values[$0]!.data, at: start, &effort) }
      guard let place else {
        start += 1
        continue
      }
      let value = values.removeValue(forKey: byHead[head]!.remove(at: place))!
      found.append(ParcelRange(parcel: value.parcel, range: start..<start + value.data.count))
      bytes -= value.data.count
      start += value.data.count
    }
    prune(slot)
    return found
  }

  private mutating func prune(_ slot: UInt16) {
    let rest: [(token: UInt64, tick: Int)] = (due[slot] ?? []).filter { values[$0.token] != nil }
    due[slot] = rest.isEmpty ? nil : rest
  }

  private static func head(of bytes: [UInt8], at start: Int) -> UInt64 {
    UInt64(bigEndianBytes: bytes[start..<start + 8])
  }

  private static func has(_ rows: [UInt8], _ value: [UInt8], at start: Int, _ effort: inout Int)
    -> Bool
  {
    guard effort > 0, start + value.count <= rows.count else { return false }
    var equal: Int = 0
    while equal < value.count, rows[start + equal] == value[equal] { equal += 1 }
    effort -= equal + 1
    return equal == value.count
  }
}
