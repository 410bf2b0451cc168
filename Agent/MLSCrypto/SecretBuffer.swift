public import BaseCrypto

/// Joins bytes and secrets in one place of memory; places that the buffer grows out of are wiped.
public struct SecretBuffer: ~Copyable {
  private var cell = Secret(count: 512) { _ in }
  public private(set) var count = 0

  public init() {}

  private mutating func put(_ bytes: UnsafeRawBufferPointer) {
    let old = cell
    let retained = count
    if retained + bytes.count > old.count {
      cell = Secret(count: max(old.count * 2, retained + bytes.count)) { out in
        old.withUnsafeBytes {
          out.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[..<retained]))
        }
      }
    }
    cell.withMutableBytes {
      UnsafeMutableRawBufferPointer(rebasing: $0[retained...]).copyMemory(from: bytes)
    }
    count += bytes.count
  }

  public mutating func append(_ bytes: [UInt8]) { bytes.withUnsafeBytes { put($0) } }
  public mutating func append(bigEndian value: some FixedWidthInteger) {
    withUnsafeBytes(of: value.bigEndian) { put($0) }
  }
  public mutating func append(_ secret: Secret) { secret.withUnsafeBytes { put($0) } }

  /// Exactly the bytes that were appended.
  public consuming func finish() -> Secret { cell.part(0..<count) }
}

extension Secret {
  /// A part as a secret of its own. The range lies within.
  public func part(_ range: Range<Int>) -> Secret {
    Secret(count: range.count) { out in
      withUnsafeBytes { out.copyMemory(from: UnsafeRawBufferPointer(rebasing: $0[range])) }
    }
  }
  /// A part that is not secret.
  public func readable(_ range: Range<Int>) -> [UInt8] {
    withUnsafeBytes { [UInt8]($0[range]) }
  }
}
