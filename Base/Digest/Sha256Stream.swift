internal import CLibssl

/// The stream computes SHA-256 of bytes that arrive in pieces.
public final class Sha256Stream {
  private let context: OpaquePointer? = EVP_MD_CTX_new()

  public init() {
    let isReady: Bool = context != nil && EVP_DigestInit_ex(context, EVP_sha256(), nil) == 1
    if !isReady { fatalError("OpenSSL cannot compute SHA-256") }
  }

  deinit { EVP_MD_CTX_free(context) }

  public func add(_ bytes: [UInt8]) { EVP_DigestUpdate(context, bytes, bytes.count) }

  /// Returns the 32 bytes of the digest. The stream accepts nothing afterwards.
  public func finish() -> [UInt8] {
    var digest: [UInt8] = [UInt8](repeating: 0, count: 32)
    EVP_DigestFinal_ex(context, &digest, nil)
    return digest
  }
}
