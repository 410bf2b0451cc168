public import Base
internal import Glibc

/// One operation of a write set, as it stands in memory: op, table, key length u32, value length u32, key, value.
public struct LogOperation {
  public enum Kind: UInt8, Sendable {
    case put = 1
    case delete = 2
    /// Deletes keys from `key` up to, not including, `value`.
    case deleteRange = 3
  }

  static var headBytes: Int { WriteSet.headBytes }
  public let start: UnsafeRawPointer

  init(_ start: UnsafeRawPointer) { self.start = start }

  public var kind: Kind { Kind(rawValue: start.load(as: UInt8.self))! }
  public var table: Table { Table(rawValue: start.load(fromByteOffset: 1, as: UInt8.self))! }
  private var keyBytes: Int { length(2) }
  private var valueBytes: Int { length(6) }

  private func length(_ at: Int) -> Int {
    Int(UInt32(bigEndian: start.loadUnaligned(fromByteOffset: at, as: UInt32.self)))
  }

  public var key: UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(start: start + LogOperation.headBytes, count: keyBytes)
  }
  public var value: UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(start: start + LogOperation.headBytes + keyBytes, count: valueBytes)
  }
  var bytes: Int { LogOperation.headBytes + keyBytes + valueBytes }

  /// Whether an operation of a known kind and table stands whole in so many bytes.
  static func isWhole(_ start: UnsafeRawPointer, in space: Int) -> Bool {
    guard space >= headBytes, Kind(rawValue: start.load(as: UInt8.self)) != nil,
      Table(rawValue: start.load(fromByteOffset: 1, as: UInt8.self)) != nil
    else { return false }
    return LogOperation(start).bytes <= space
  }
}

/// Compares keys by their bytes; a key comes before all that begin with it.
@inline(__always)
public func compareKeys(_ a: UnsafeRawBufferPointer, _ b: UnsafeRawBufferPointer) -> Int {
  let common = min(a.count, b.count)
  if common > 0 {
    let order = memcmp(a.baseAddress!, b.baseAddress!, common)
    if order != 0 { return Int(order) }
  }
  return a.count - b.count
}
