public import Base

/// The parcels that a follower holds for one owner. Losing them is safe: the request that names one is refused, and the owner
/// claims its slots again.
public struct ParcelStore: Sendable {
  /// The time without a batch after which the owner is taken for gone.
  private static let life: Interval = .minutes(5)

  private var run: UInt64 = 0
  /// The fragments of each parcel, by offset.
  private var parcels: [UInt64: [Int: [UInt8]]] = [:]
  private var floor: UInt64 = 0
  private var usedAt: Instant = .zero
  private(set) var bytes: Int = 0

  public init() {}

  public func isAbandoned(at now: Instant) -> Bool { now - usedAt > Self.life }

  public mutating func receive(_ batch: ParcelBatch, at now: Instant) {
    if batch.run != run { self = ParcelStore() }
    run = batch.run
    usedAt = now
    if batch.floor > floor {
      floor = batch.floor
      for id in parcels.keys.filter({ $0 < batch.floor }) { remove(id) }
    }
    for id in batch.released { remove(id) }
    for one in batch.fragments
    where one.parcel >= floor && !one.data.isEmpty && bytes < Limits.parcelStoreBytes {
      let old: [UInt8]? = parcels[one.parcel, default: [:]].updateValue(
        one.data, forKey: one.offset)
      bytes += one.data.count - (old?.count ?? 0)
    }
  }

  /// Appends a parcel of `count` bytes to a step's rows. Throws `not_found` unless the whole parcel is here.
  public func append(_ id: UInt64, count: Int, of owner: UInt64, to rows: inout [UInt8])
    throws(Fault)
  {
    var offset: Int = 0
    while owner == run, let data = parcels[id]?[offset] {
      rows += data
      offset += data.count
    }
    guard offset == count else {
      throw Fault(.notFound, "the follower lacks a parcel that a replication request names")
    }
  }

  private mutating func remove(_ id: UInt64) {
    for (_, data) in parcels.removeValue(forKey: id) ?? [:] { bytes -= data.count }
  }
}
