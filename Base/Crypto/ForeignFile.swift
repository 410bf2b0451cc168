/// Explains a file that holds no certificate, or no key, that we can use: names its content and the cure. `FILE` stands for its
/// path.
enum ForeignFile {
  static func insteadOfCertificate(_ blocks: [PemBlock]) -> String {
    if let known = form(blocks) { return known }
    if blocks.contains(where: { $0.isPrivateKey || isEncryptedKey($0) || $0.isFile(of: .plainKey) })
    {
      return "the file holds no certificate, but a private key: are the two files exchanged?"
    }
    if blocks.contains(where: { $0.label.hasSuffix("CERTIFICATE REQUEST") }) {
      return
        "the file holds a request for a certificate (CSR), not the certificate that a CA made of it"
    }
    return "the file holds no certificate (PEM or DER)"
  }

  static func insteadOfKey(_ blocks: [PemBlock]) -> String {
    if blocks.contains(where: isEncryptedKey) {
      return
        "the private key is encrypted, and a node cannot ask for its password: write it without one "
        + "(openssl pkey -in FILE -out plain.key)"
    }
    if let known = form(blocks) { return known }
    if blocks.contains(where: { $0.label == "OPENSSH PRIVATE KEY" }) {
      return
        "the private key is in the form of OpenSSH: write it in PEM (ssh-keygen -p -m PEM -f FILE)"
    }
    if blocks.contains(where: { $0.isPrivateKey }) {
      return "the private key in the file is damaged"
    }
    if blocks.contains(where: { $0.isCertificate || $0.isFile(of: .certificate) }) {
      return "the file holds no private key, but a certificate: are the two files exchanged?"
    }
    if blocks.contains(where: { $0.label.hasSuffix("PUBLIC KEY") }) {
      return "the file holds a public key: the private one is required"
    }
    return "the file holds no private key (PEM or DER)"
  }

  static func isEncryptedKey(_ block: PemBlock) -> Bool {
    if block.label == "ENCRYPTED PRIVATE KEY" { return true }
    if block.isPrivateKey { return block.isEncrypted }
    return block.isFile(of: .encryptedKey)
  }

  static func isBundle(_ block: PemBlock) -> Bool { block.isFile(of: .pkcs12) }

  /// Containers that OpenSSL unpacks.
  private static func form(_ blocks: [PemBlock]) -> String? {
    if blocks.contains(where: isBundle) {
      return
        "the file is PKCS #12 (.p12, .pfx): write its certificate and key as PEM, which both settings may name "
        + "(openssl pkcs12 -in FILE -noenc -out both.pem)"
    }
    if blocks.contains(where: { ["PKCS7", "PKCS #7 SIGNED DATA", "CMS"].contains($0.label) }) {
      return "the file is PKCS #7 (.p7b): write its certificates as PEM "
        + "(openssl pkcs7 -in FILE -print_certs -out chain.pem)"
    }
    let isList = blocks.contains { $0.isFile(of: .pkcs7) }
    return isList
      ? "the file is PKCS #7 (.p7b): write its certificates as PEM "
        + "(openssl pkcs7 -inform DER -in FILE -print_certs -out chain.pem)" : nil
  }
}
