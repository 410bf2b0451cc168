import Zstd

/// Turns a tunnel's bytes into messages and back, and compresses large reads if both ends agree.
///
/// Empty messages are the only signals, because version 0.3.0 ignores them. An end's first one offers compression, and each
/// later one says that the next message is compressed.
///
/// A map differs little from the one before it, so Zstandard shrinks Raft's log to a few percent. That matters for a member
/// that has fallen behind, to which the leader sends up to 1 MB of entries again at every heartbeat. Uncompressed, those fill a
/// lossy link for minutes, and no change commits that needs the member's vote.
final class TunnelCodec {
  typealias Sink = (UnsafeRawBufferPointer) -> Void

  /// Shorter reads stay plain, so a stream of heartbeats needs no memory for compression.
  static let smallestPiece: Int = 1 << 10
  /// A compressed message holds at most so many bytes.
  static let largestPiece: Int = 64 << 10

  private var hasOffered: Bool = false
  private var hasPeerOffered: Bool = false
  private var isNextCompressed: Bool = false
  private lazy var compressor: ZstdCompressor = ZstdCompressor()
  private lazy var decompressor: ZstdDecompressor = ZstdDecompressor()

  func offer(send: Sink) {
    if !hasOffered { unsafe signal(send) }
    hasOffered = true
  }

  func encode(_ bytes: UnsafeRawBufferPointer, send: Sink) {
    if unsafe bytes.isEmpty { return }
    guard hasPeerOffered, bytes.count >= Self.smallestPiece else { return unsafe send(bytes) }
    for start in stride(from: 0, to: bytes.count, by: Self.largestPiece) {
      let piece: UnsafeRawBufferPointer = unsafe UnsafeRawBufferPointer(
        rebasing: bytes[start..<min(start + Self.largestPiece, bytes.count)])
      unsafe signal(send)
      unsafe compressor.compress(piece).withUnsafeBytes(send)
    }
  }

  /// Passes the message's bytes to `deliver`, or answers an offer. Returns false if the message is malformed.
  func decode(_ message: UnsafeRawBufferPointer, send: Sink, deliver: Sink) -> Bool {
    if unsafe message.isEmpty {
      isNextCompressed = hasPeerOffered
      hasPeerOffered = true
      unsafe offer(send: send)
    } else if isNextCompressed {
      isNextCompressed = false
      guard let plain = unsafe decompressor.decompress(message, limit: Self.largestPiece) else {
        return false
      }
      unsafe plain.withUnsafeBytes(deliver)
    } else {
      unsafe deliver(message)
    }
    return true
  }

  private func signal(_ send: Sink) { unsafe send(UnsafeRawBufferPointer(start: nil, count: 0)) }
}
