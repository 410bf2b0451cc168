package import Base

extension Bytes {
  /// Lends the message behind the gRPC prefix.
  package func withMessage(_ read: (UnsafeRawBufferPointer) -> Void) {
    unsafe withUnsafeBytes { unsafe read(UnsafeRawBufferPointer(rebasing: $0[5...])) }
  }
}
