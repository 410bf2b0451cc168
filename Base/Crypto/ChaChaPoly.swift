internal import Base
internal import CLibssl

/// ChaCha20-Poly1305 (RFC 8439) with one key. The nonces are 32 zero bits and a counter, little-endian, as Noise has them
/// (revision 34, section 12.3). One direction, one user at a time.
public final class ChaChaPoly {
  public static let keyBytes = 32
  /// Bytes by which the sealed text is longer.
  public static let tagBytes = 16
  private let context: OpaquePointer

  /// `key` has 32 bytes.
  public init(key: Secret) {
    invariant(key.count == Self.keyBytes, "a ChaCha20 key of \(key.count) bytes")
    guard let context = EVP_CIPHER_CTX_new() else { invariantFailure("no memory for a cipher") }
    self.context = context
    let ready = key.withUnsafeBytes {
      EVP_CipherInit_ex(
        context, EVP_chacha20_poly1305(), nil,
        $0.baseAddress?.assumingMemoryBound(to: UInt8.self), nil, 1)
    }
    invariant(ready == 1, "libcrypto has no ChaCha20-Poly1305")
  }

  deinit { EVP_CIPHER_CTX_free(context) }

  /// Appends the sealed text to `out`. A nonce is used once.
  public func seal(
    _ plain: ArraySlice<UInt8>, nonce: UInt64, additional: [UInt8] = [], into out: inout [UInt8]
  ) {
    let start = out.count
    out.append(contentsOf: repeatElement(0, count: plain.count + Self.tagBytes))
    let sealed = out.withUnsafeMutableBytes { buffer -> Bool in
      guard let place = buffer.baseAddress?.assumingMemoryBound(to: UInt8.self) else {
        return false
      }
      return begin(nonce, additional, sealing: 1) && run(plain, place + start)
        && EVP_CIPHER_CTX_ctrl(
          context, EVP_CTRL_AEAD_GET_TAG, Int32(Self.tagBytes), place + start + plain.count) == 1
    }
    invariant(sealed, "libcrypto does not seal with ChaCha20-Poly1305")
  }

  /// Appends the text to `out`; false, and `out` as it was, when key, nonce, additional bytes or text are others than those
  /// it was sealed with.
  public func open(
    _ sealed: ArraySlice<UInt8>, nonce: UInt64, additional: [UInt8] = [], into out: inout [UInt8]
  ) -> Bool {
    guard sealed.count >= Self.tagBytes else { return false }
    let start = out.count
    let text = sealed.dropLast(Self.tagBytes)
    var tag = Array(sealed.suffix(Self.tagBytes))
    // A byte more, so that there is an address when there is no text.
    out.append(contentsOf: repeatElement(0, count: text.count + 1))
    let isGenuine = out.withUnsafeMutableBytes { buffer -> Bool in
      guard let place = buffer.baseAddress?.assumingMemoryBound(to: UInt8.self) else {
        return false
      }
      return begin(nonce, additional, sealing: 0)
        && EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(tag.count), &tag) == 1
        && run(text, place + start)
    }
    out.removeLast(isGenuine ? 1 : text.count + 1)
    if !isGenuine { ERR_clear_error() }
    return isGenuine
  }

  private func begin(_ nonce: UInt64, _ additional: [UInt8], sealing: Int32) -> Bool {
    var initial: (UInt32, UInt32, UInt32) = (
      0, UInt32(truncatingIfNeeded: nonce).littleEndian, UInt32(nonce >> 32).littleEndian
    )
    let set = withUnsafeBytes(of: &initial) {
      EVP_CipherInit_ex(
        context, nil, nil, nil, $0.baseAddress?.assumingMemoryBound(to: UInt8.self), sealing)
    }
    var count: Int32 = 0
    return set == 1
      && (additional.isEmpty
        || EVP_CipherUpdate(context, nil, &count, additional, Int32(additional.count)) == 1)
  }

  /// Text in, text out, then the check or the making of the tag.
  private func run(_ text: ArraySlice<UInt8>, _ place: UnsafeMutablePointer<UInt8>) -> Bool {
    var count: Int32 = 0
    let isRun =
      text.isEmpty
      || text.withUnsafeBufferPointer {
        EVP_CipherUpdate(context, place, &count, $0.baseAddress, Int32($0.count)) == 1
      }
    return isRun && EVP_CipherFinal_ex(context, place + Int(count), &count) == 1
  }
}
