internal import Base
internal import CLibcrypto

/// Handles of libcrypto, fetched once: a fetch for each call takes longer than most calls.
/// SAFETY: the handles are never freed, and libcrypto only reads them.
struct Algorithms: @unchecked Sendable {
  static let shared = Algorithms()

  private let sha256 = Algorithms.hash(named: "SHA256")
  private let sha384 = Algorithms.hash(named: "SHA384")
  private let sha512 = Algorithms.hash(named: "SHA512")
  private let aes128 = Algorithms.cipher(named: "AES-128-GCM")
  private let aes256 = Algorithms.cipher(named: "AES-256-GCM")
  private let chaCha = Algorithms.cipher(named: "ChaCha20-Poly1305")

  private static func hash(named name: String) -> OpaquePointer {
    guard let found = EVP_MD_fetch(nil, name, nil) else {
      invariantFailure("libcrypto has no \(name)")
    }
    return found
  }
  private static func cipher(named name: String) -> OpaquePointer {
    guard let found = EVP_CIPHER_fetch(nil, name, nil) else {
      invariantFailure("libcrypto has no \(name)")
    }
    return found
  }

  func hash(_ name: SuiteParts.HashName) -> OpaquePointer {
    switch name {
    case .sha256: sha256
    case .sha384: sha384
    case .sha512: sha512
    }
  }
  func cipher(_ name: SuiteParts.CipherName) -> OpaquePointer {
    switch name {
    case .aes128: aes128
    case .aes256: aes256
    case .chaCha: chaCha
    }
  }
}

/// Turns libcrypto's 1 into nothing and everything else into a fault; clears the error queue, which belongs to the thread.
@inline(__always) func check(
  _ result: Int32, _ fault: CryptoFault = .library
) throws(CryptoFault) {
  if result == 1 { return }
  ERR_clear_error()
  throw fault
}

@inline(__always) func check(
  _ result: OpaquePointer?, _ fault: CryptoFault = .library
) throws(CryptoFault) -> OpaquePointer {
  if let result { return result }
  ERR_clear_error()
  throw fault
}
