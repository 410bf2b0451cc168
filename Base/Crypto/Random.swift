internal import Base

/// Random bytes from a secure generator. Never fails: without randomness nothing here is safe, so the
/// process ends.
public enum Random {
  public static func bytes(_ count: Int) -> [UInt8] {
    [UInt8](unsafeUninitializedCapacity: count) { out, filled in
      fill(UnsafeMutableRawBufferPointer(out)[..<count])
      filled = count
    }
  }

  /// Writes them in place: for bytes of which no copy may stay behind.
  static func fill(_ out: UnsafeMutableRawBufferPointer.SubSequence) {
    invariant(out.count <= 1 << 20, "asked for \(out.count) random bytes")
    if !out.isEmpty { generate(into: UnsafeMutableRawBufferPointer(rebasing: out)) }
  }

  public static func uint64() -> UInt64 {
    bytes(8).withUnsafeBytes { $0.loadUnaligned(as: UInt64.self) }
  }
}
