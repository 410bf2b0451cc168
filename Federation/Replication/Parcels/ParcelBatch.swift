public import Base

/// One request on a follower's bulk connection. A *parcel* is a run of bytes that the follower holds in memory until a step
/// names it. Batches may arrive twice, and in any order.
public struct ParcelBatch: Sendable, Equatable {
  public struct Fragment: Sendable, Equatable {
    public var parcel: UInt64
    public var offset: Int
    public var data: [UInt8]

    public init(parcel: UInt64, offset: Int, data: [UInt8]) {
      self.parcel = parcel
      self.offset = offset
      self.data = data
    }
  }

  /// The owner's process. It uses no parcel's number twice for one follower.
  public var run: UInt64
  public var fragments: [Fragment]
  /// The parcels that no further step names. So are all below `floor`.
  public var released: [UInt64]
  public var floor: UInt64

  public init(run: UInt64, fragments: [Fragment] = [], released: [UInt64] = [], floor: UInt64 = 0) {
    self.run = run
    self.fragments = fragments
    self.released = released
    self.floor = floor
  }
}

/// A part of a step's rows that the follower has as a parcel.
public struct ParcelRange: Sendable, Equatable {
  public var parcel: UInt64
  public var range: Range<Int>
}

extension Limits {
  /// Bytes of the smallest value that is worth sending ahead of its write.
  public static let aheadLeastBytes: Int = 1 << 10
  /// Bytes of the values that are sent ahead to one follower. Further ones travel after their writes.
  static let aheadMostBytes: Int = 128 << 20
  /// Bytes of one owner's parcels at a follower, which drops further ones. It is more than an owner can have waiting.
  static let parcelStoreBytes: Int = aheadMostBytes + 3 * replicationWaitingBytes
}
