internal import CLibssl

extension PemBlock {
  func parses(as form: Form) -> Bool {
    defer { ERR_clear_error() }
    return der.withUnsafeBytes { bytes in
      var at = bytes.baseAddress?.assumingMemoryBound(to: UInt8.self)
      let count: Int = bytes.count
      return switch form {
      case .certificate: d2i_X509(nil, &at, count).map(X509_free) != nil
      case .plainKey: d2i_AutoPrivateKey(nil, &at, count).map(EVP_PKEY_free) != nil
      case .encryptedKey: d2i_X509_SIG(nil, &at, count).map(X509_SIG_free) != nil
      case .pkcs12: d2i_PKCS12(nil, &at, count).map(PKCS12_free) != nil
      case .pkcs7: d2i_PKCS7(nil, &at, count).map(PKCS7_free) != nil
      }
    }
  }
}
