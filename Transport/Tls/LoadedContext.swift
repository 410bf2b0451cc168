public import Base
public import BaseCrypto
internal import CLibssl
internal import Glibc
internal import Loop
internal import Report

/// A TLS context with the certificates that were read for it.
struct LoadedContext: Sendable {
  let handle: ContextHandle
  let certificates: [CertificateInUse]

  /// Throws when one of the certificates holds no more, or not yet, and that of the same file before it does.
  func checkSuccession(after old: LoadedContext) throws(TlsError) {
    let wall = Timestamp.now()
    for fresh in certificates {
      guard let why = fresh.refusal(at: wall) else { continue }
      if old.certificates.contains(where: { $0.path == fresh.path && $0.refusal(at: wall) == nil })
      {
        throw TlsError(description: why)
      }
    }
  }
}

extension CertificateInUse {
  /// Why the other side refuses it at this time, in one sentence that names the file; nil when it holds.
  public func refusal(at wall: Instant) -> String? {
    switch certificate.age(at: wall) {
    case .expired:
      "\(path): the certificate of \(certificate.subject) expired on \(Timestamp.text(certificate.notAfter))"
    case .notYetValid:
      "\(path): the certificate of \(certificate.subject) is not valid before "
        + "\(Timestamp.text(certificate.notBefore)); is a clock wrong?"
    case .valid, .endsSoon: nil
    }
  }
}

extension ContextHandle {
  /// Gives the context its certificate, with chain and key.
  func show(certificate: String, key: String) throws(TlsError) -> CertificateInUse {
    let chain: KeyedChain
    do throws(Fault) {
      chain = try KeyedChain(certificate: certificate, key: key)
    } catch {
      throw TlsError(description: error.description)
    }
    for (at, one) in chain.certificates.enumerated() {
      let isTaken = withX509(one.der) {
        at == 0
          ? SSL_CTX_use_certificate(context, $0) == 1
            // 1: the context counts its own use of it.
          : SSL_CTX_ctrl(context, SSL_CTRL_CHAIN_CERT, 1, UnsafeMutableRawPointer($0)) == 1
      }
      guard isTaken else { throw failure("certificate \(certificate)") }
    }
    let isKeyTaken = chain.key.withUnsafeBytes { der in
      var at = der.baseAddress?.assumingMemoryBound(to: UInt8.self)
      guard let read = d2i_AutoPrivateKey(nil, &at, der.count) else { return false }
      defer { EVP_PKEY_free(read) }
      return SSL_CTX_use_PrivateKey(context, read) == 1
    }
    guard isKeyTaken else { throw failure("key \(key)") }
    return CertificateInUse(path: certificate, shown: chain.certificates)
  }

  /// Peers signed by an authority of this file are believed. `namingIt`: clients are told whose certificates are wanted.
  @discardableResult
  func believe(_ path: String, namingIt: Bool = false) throws(TlsError) -> CertificateInUse {
    let all: [Certificate]
    do throws(Fault) {
      all = try CertificateFile.certificates(path)
    } catch {
      throw TlsError(description: error.description)
    }
    for one in all {
      let isTaken = withX509(one.der) {
        X509_STORE_add_cert(SSL_CTX_get_cert_store(context), $0) == 1
          && (!namingIt || SSL_CTX_add_client_CA(context, $0) == 1)
      }
      guard isTaken else { throw failure("CA \(path)") }
    }
    return CertificateInUse(path: path, believed: all)
  }

  /// Trusts these CAs, each in DER.
  func trust(cas: [[UInt8]]) throws(TlsError) {
    for der in cas {
      let isTaken: Bool = withX509(der) {
        X509_STORE_add_cert(SSL_CTX_get_cert_store(context), $0) == 1
      }
      guard isTaken else { throw failure("a CA certificate cannot be read") }
    }
  }

  /// Trusts the library's default CAs and those of the store. A path that cannot be read adds none.
  func trust(_ store: TrustStore) {
    SSL_CTX_set_default_verify_paths(context)
    // Parsing a bundle takes tens of milliseconds, so the one that the library has just read is not read again.
    let named = getenv(X509_get_default_cert_file_env()).map { String(cString: $0) }
    let loaded = named ?? String(cString: X509_get_default_cert_file())
    if let file = store.file, !Self.isSameFile(file, loaded) {
      SSL_CTX_load_verify_file(context, file)
    }
    for directory in store.directories { SSL_CTX_load_verify_dir(context, directory) }
    ERR_clear_error()
  }

  private static func isSameFile(_ one: String, _ other: String) -> Bool {
    var a = stat()
    var b = stat()
    return stat(one, &a) == 0 && stat(other, &b) == 0 && a.st_dev == b.st_dev
      && a.st_ino == b.st_ino
  }

  private func withX509(_ der: [UInt8], _ use: (OpaquePointer) -> Bool) -> Bool {
    der.withUnsafeBufferPointer { bytes in
      var at = bytes.baseAddress
      guard let x509 = d2i_X509(nil, &at, bytes.count) else { return false }
      defer { X509_free(x509) }
      return at == bytes.baseAddress?.advanced(by: bytes.count) && use(x509)
    }
  }
}
