public import Base
internal import CLibssl

/// Names of the files in which the commands write certificates, and nodes read them.
public enum ClusterFiles {
  /// The cluster's authority, in its own directory and in a node's.
  public static let ca = "ca.pem"
  /// The authority's key: in its own directory only.
  public static let caKey = "ca.key"
  public static let node = "node.pem"
  public static let nodeKey = "node.key"
}

/// A key and its certificate, as they are written to files.
public struct CertifiedKey: Sendable {
  public let certificate: Certificate
  /// PEM.
  public let certificatePem: [UInt8]
  /// PEM (PKCS #8), not encrypted.
  public let keyPem: Secret
}

/// The certificate authority of one cluster: it signs the certificates of nodes.
/// EC P-256 and SHA-256 throughout. Knows no clock: the time is given.
public struct ClusterCA: Sendable {
  public let own: CertifiedKey
  /// `[a-z0-9-]{1,63}`.
  public let cluster: String

  static let scheme = "posthouse://"
  /// The cluster's name in the URI of an authority's own certificate; nil for any other URI.
  static func cluster(uri: String) -> String? {
    guard uri.hasPrefix(scheme) else { return nil }
    let name = String(uri.dropFirst(scheme.count))
    return isOrgName(name) ? name : nil
  }

  /// A fresh authority with a key of its own. `days`: 1 to `Limits.certificateMaximumDays`.
  public static func make(
    cluster: String, days: Int = Limits.caDays, at wall: Instant
  ) throws(Fault) -> ClusterCA {
    try check(cluster: cluster)
    let key = try KeyHandle.make()
    let draft = try CertificateDraft(
      key, commonName: cluster, organisation: "Posthouse cluster CA",
      from: wall + .seconds(-Limits.certificateBackdateSeconds), until: try end(wall, days))
    try draft.setIssuer(draft)
    try draft.add(NID_basic_constraints, "critical,CA:TRUE,pathlen:0", issuer: draft)
    try draft.add(NID_key_usage, "critical,keyCertSign", issuer: draft)
    try draft.add(NID_subject_key_identifier, "hash", issuer: draft)
    try draft.addNames(uri: scheme + cluster, hosts: [])
    return ClusterCA(own: try draft.signed(by: key, keeping: key), cluster: cluster)
  }

  init(own: CertifiedKey, cluster: String) {
    self.own = own
    self.cluster = cluster
  }

  /// Reads back what `make` made. Throws `bad_certificate` when the two do not belong together, or the certificate is
  /// no cluster's authority.
  public init(certificatePem: [UInt8], keyPem: Secret) throws(Fault) {
    defer { ERR_clear_error() }
    let handle = try X509Handle.read(pem: certificatePem)[0]
    let certificate = try Certificate(handle)
    guard let cluster = certificate.cluster else {
      throw Fault(
        .badCertificate, "the certificate of \(certificate.subject) is no cluster's CA")
    }
    let key = try KeyHandle(pem: keyPem)
    guard X509_check_private_key(handle.x509, key.key) == 1 else {
      throw Fault(.badCertificate, "the key does not belong to the certificate of the CA")
    }
    guard let pem = handle.pem else { throw CertificateDraft.failure("write the certificate") }
    own = CertifiedKey(certificate: certificate, certificatePem: pem, keyPem: keyPem)
    self.cluster = cluster
  }

  /// A certificate for a node, with a fresh key. It ends with the authority at the latest. `hosts`: DNS names and IP
  /// addresses, at most `Limits.certificateHosts`.
  public func issue(
    node: NodeID, name: String, hosts: [String] = [], days: Int = Limits.certificateDays,
    at wall: Instant
  ) throws(Fault) -> CertifiedKey {
    try Self.check(name: name, hosts: hosts)
    guard let identity = NodeIdentity(cluster: cluster, node: node) else {
      throw Fault(.usage, "a node id is never 0")
    }
    return try sign(name: name, uri: identity.uri, hosts: hosts, days: days, at: wall)
  }

  static func check(cluster: String) throws(Fault) {
    guard isOrgName(cluster) else {
      throw Fault(.usage, "\"\(cluster)\" is no cluster name: 1 to 63 of a-z, 0-9 and -")
    }
  }

  /// Throws `usage` unless a node's certificate can have this name and these hosts.
  public static func check(name: String, hosts: [String]) throws(Fault) {
    guard isNodeName(name) else {
      throw Fault(
        .usage, "a node's name is 1 to \(Limits.nodeLabelBytes) printable characters without spaces"
      )
    }
    guard hosts.count <= Limits.certificateHosts else {
      throw Fault(.usage, "\(hosts.count) hosts; a certificate holds \(Limits.certificateHosts)")
    }
    for host in hosts where HostAddress.bytes(host) == nil && !HostAddress.isName(host) {
      throw Fault(.usage, "\"\(host)\" is neither a host name nor an IP address")
    }
  }

  /// Signs a certificate with any URI: tests make certificates that no node would get.
  func sign(
    name: String, uri: String?, hosts: [String], days: Int, at wall: Instant
  ) throws(Fault) -> CertifiedKey {
    let end: Instant = try Self.end(wall, days)
    guard own.certificate.notAfter > wall else {
      throw Fault(.badCertificate, "the CA of \(cluster) has expired: make a new one")
    }
    return try sign(
      KeyHandle.make(), name: name, uri: uri, hosts: hosts, usages: "serverAuth,clientAuth",
      from: wall + .seconds(-Limits.certificateBackdateSeconds), until: end)
  }

  func asIssuer() throws(Fault) -> CertificateDraft {
    CertificateDraft(try X509Handle.read(pem: own.certificatePem)[0])
  }

  /// Signs a key for the part of a period in which the CA is valid.
  func sign(
    _ key: KeyHandle, name: String, uri: String?, hosts: [String], usages: StaticString,
    from start: Instant, until end: Instant
  ) throws(Fault) -> CertifiedKey {
    let caKey = try KeyHandle(pem: own.keyPem)
    let draft = try CertificateDraft(
      key, commonName: name, organisation: nil, from: max(start, own.certificate.notBefore),
      until: min(end, own.certificate.notAfter))
    let issuer = try asIssuer()
    try draft.setIssuer(issuer)
    try draft.add(NID_basic_constraints, "critical,CA:FALSE", issuer: issuer)
    try draft.add(NID_key_usage, "critical,digitalSignature", issuer: issuer)
    try draft.add(NID_ext_key_usage, usages, issuer: issuer)
    try draft.add(NID_subject_key_identifier, "hash", issuer: issuer)
    try draft.add(NID_authority_key_identifier, "keyid:always", issuer: issuer)
    try draft.addNames(uri: uri, hosts: hosts)
    return try draft.signed(by: caKey, keeping: key)
  }

  static func end(_ wall: Instant, _ days: Int) throws(Fault) -> Instant {
    guard (1...Limits.certificateMaximumDays).contains(days) else {
      throw Fault(.usage, "a certificate is made for 1 to \(Limits.certificateMaximumDays) days")
    }
    return wall + .seconds(Int64(days) * 86_400)
  }
}

/// A private key of libcrypto.
final class KeyHandle {
  let key: OpaquePointer
  private init(_ key: OpaquePointer) { self.key = key }
  deinit { EVP_PKEY_free(key) }

  /// EC P-256.
  static func make() throws(Fault) -> KeyHandle {
    defer { ERR_clear_error() }
    guard let context = EVP_PKEY_CTX_new_id(EVP_PKEY_EC, nil) else {
      throw CertificateDraft.failure("make a key")
    }
    defer { EVP_PKEY_CTX_free(context) }
    var key: OpaquePointer?
    guard EVP_PKEY_keygen_init(context) == 1,
      EVP_PKEY_CTX_set_ec_paramgen_curve_nid(context, NID_X9_62_prime256v1) == 1,
      EVP_PKEY_keygen(context, &key) == 1, let key
    else { throw CertificateDraft.failure("make a key") }
    return KeyHandle(key)
  }

  /// Throws `bad_certificate` for bytes that are no private key, and for an encrypted one.
  convenience init(pem: Secret) throws(Fault) {
    var bytes = pem.withUnsafeBytes { [UInt8]($0) }
    defer { OPENSSL_cleanse(&bytes, bytes.count) }
    let found = try KeyHandle.readAll(bytes)[0].handle
    EVP_PKEY_up_ref(found.key)
    self.init(found.key)
  }

  /// The private keys of a file in PEM or DER, each with its DER; at least one. Never asks for a password.
  static func readAll(_ bytes: [UInt8]) throws(Fault) -> [(handle: KeyHandle, der: Secret)] {
    defer { ERR_clear_error() }
    let blocks = try PemText(bytes).blocks
    var found: [(handle: KeyHandle, der: Secret)] = []
    for block in blocks where block.isPrivateKey || block.label.isEmpty {
      if ForeignFile.isEncryptedKey(block) || ForeignFile.isBundle(block) { continue }
      let key = block.der.withUnsafeBytes { der in
        var at = der.baseAddress?.assumingMemoryBound(to: UInt8.self)
        return d2i_AutoPrivateKey(nil, &at, der.count)
      }
      if let key { found.append((KeyHandle(key), block.der)) }
    }
    guard !found.isEmpty else {
      throw Fault(.badCertificate, ForeignFile.insteadOfKey(blocks))
    }
    return found
  }

  var pem: Secret? {
    guard let text = MemoryText(),
      PEM_write_bio_PKCS8PrivateKey(text.bio, key, nil, nil, 0, nil, nil) == 1
    else { return nil }
    var bytes = text.bytes
    defer { OPENSSL_cleanse(&bytes, bytes.count) }
    return Secret(bytes)
  }
}
