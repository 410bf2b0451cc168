internal import Digest

/// Bytes that must not be shown: every description is `<secret>`, the memory is zeroed when the last copy
/// of the value goes. (Copies that a caller makes of the bytes are the caller's.)
public struct Secret: Sendable, CustomStringConvertible, CustomDebugStringConvertible {
  private final class Storage: @unchecked Sendable {
    let bytes: UnsafeMutableRawBufferPointer
    let count: Int
    init(count: Int) {
      bytes = .allocate(byteCount: max(count, 1), alignment: 1)
      bytes.initializeMemory(as: UInt8.self, repeating: 0)
      self.count = count
    }
    deinit {
      Secret.wipe(bytes)
      bytes.deallocate()
    }
  }

  private let storage: Storage

  public init(_ bytes: [UInt8]) {
    self.init(count: bytes.count) { $0.copyBytes(from: bytes) }
  }

  /// Zeros, then whatever `fill` writes in place: no copy of the bytes is left elsewhere.
  public init(count: Int, _ fill: (UnsafeMutableRawBufferPointer) -> Void) {
    storage = Storage(count: count)
    fill(UnsafeMutableRawBufferPointer(rebasing: storage.bytes.prefix(count)))
  }

  public static func random(_ count: Int) -> Secret {
    Secret(count: count) { Random.fill($0[...]) }
  }

  public var count: Int { storage.count }

  public func withUnsafeBytes<R, E: Error>(
    _ body: (UnsafeRawBufferPointer) throws(E) -> R
  ) throws(E) -> R {
    try body(UnsafeRawBufferPointer(rebasing: storage.bytes.prefix(storage.count)))
  }

  /// Changes the bytes for every holder of this secret. For code that makes a secret in several steps.
  package func withMutableBytes<R>(_ body: (UnsafeMutableRawBufferPointer) -> R) -> R {
    body(UnsafeMutableRawBufferPointer(rebasing: storage.bytes.prefix(storage.count)))
  }

  static func wipe(_ bytes: inout [UInt8]) { bytes.withUnsafeMutableBytes { wipe($0) } }

  /// In constant time.
  public func equals(_ other: [UInt8]) -> Bool {
    withUnsafeBytes { mine in other.withUnsafeBytes { constantTimeEqual(mine, $0) } }
  }

  public var description: String { "<secret>" }
  public var debugDescription: String { "<secret>" }
}

#if !hasFeature(Embedded)
  extension Secret: CustomReflectable {
    public var customMirror: Mirror { Mirror(self, children: []) }
  }
#endif
