public import Base
public import ChannelMessages
internal import Codec

/// An item of the catalogue in its encoding. The gossiped record, the claim and the index share this one allocation.
public struct StoredItem: Equatable, Sendable {
  /// Ends with the encoded item.
  public let bytes: Bytes
  private let start: Int32
  private let memoryBytes: Int32

  public init(_ item: CatalogueItem) {
    let bytes = Bytes(item.encoded())
    self.init(item, inLast: bytes.count, of: bytes)
  }

  /// The last `count` of the bytes must decode to `item`.
  public init(_ item: CatalogueItem, inLast count: Int, of bytes: Bytes) {
    self.bytes = bytes
    start = Int32(bytes.count - count)
    memoryBytes = Int32(clamping: bytes.count + ItemCost.beyondEncoding(of: item))
  }

  /// The bytes of memory that the item takes at each node, with its part of the index.
  public var cost: Int { Int(memoryBytes) }

  public func decoded() -> CatalogueItem {
    let item: CatalogueItem? = unsafe bytes.withUnsafeBytes { whole in
      try? unsafe CatalogueItem(decoding: UnsafeRawBufferPointer(rebasing: whole[Int(start)...]))
    }
    guard let item else { invariantFailure("a stored item can be decoded") }
    return item
  }
}
