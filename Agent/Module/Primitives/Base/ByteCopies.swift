// Embedded Swift copies an array's elements one at a time. These overloads take the place of the standard library's calls that
// payloads pass through, and copy in blocks.
extension Array where Element == UInt8 {
  public init(_ bytes: Slice<UnsafeRawBufferPointer>) {
    self.init(UnsafeRawBufferPointer(rebasing: bytes))
  }

  public static func += (array: inout [UInt8], bytes: [UInt8]) {
    bytes.withUnsafeBytes { array.append(contentsOf: $0) }
  }

  public static func += (array: inout [UInt8], bytes: ArraySlice<UInt8>) {
    bytes.withUnsafeBytes { array.append(contentsOf: $0) }
  }

  @discardableResult
  public mutating func removeFirst() -> UInt8 {
    let first: UInt8 = self[0]
    removeFirst(1)
    return first
  }

  public mutating func removeFirst(_ removed: Int) {
    invariant(removed >= 0 && removed <= count, "cannot remove more bytes than an array has")
    withUnsafeMutableBytes { $0.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[removed...])) }
    removeSubrange((count - removed)..<count)
  }
}
