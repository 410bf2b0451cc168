/// A stem, as its hash of 64 bits. Canonically equivalent stems are one term.
///
/// The hash is SipHash under the process's secret key, so nobody can choose stems that collide. A term never leaves its
/// node. Among ten million terms, the chance that a query's word is mistaken for another is below one in 10^12.
struct Term: Hashable {
  /// In halves, so that a term and a posting take 12 bytes.
  private let high: UInt32
  private let low: UInt32

  init(_ stem: String) {
    let hash = stem.hashValue
    high = UInt32(truncatingIfNeeded: hash >> 32)
    low = UInt32(truncatingIfNeeded: hash)
  }

  var bucket: UInt16 { UInt16(truncatingIfNeeded: low) }
}
