extension Array {
  /// Gives back the memory that a burst has left: a buffer of over 64 KiB that is less than an eighth full. A call after each
  /// removal costs amortised constant time.
  @inlinable public mutating func releaseSpareCapacity() {
    guard capacity > (64 << 10) / MemoryLayout<Element>.stride, count < capacity / 8 else { return }
    var smaller: [Element] = []
    smaller.reserveCapacity(2 * count)
    smaller.append(contentsOf: self)
    self = smaller
  }
}
