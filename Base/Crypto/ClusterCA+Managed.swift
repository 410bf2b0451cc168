public import Base
internal import CLibssl

// A managed cluster's CA signs keys that exist already, and its own successor.
extension ClusterCA {
  /// The start of every CA's validity, 2020-01-01. It does not follow the clock: a CA that was made while the clock was ahead
  /// would keep its cluster from starting once the clock is set right.
  static let managedStart = Instant.zero + .seconds(1_577_836_800)

  /// Makes a CA. The `bridge` is the same name and key signed by the predecessor, for clients that trust only that one.
  public static func makeManaged(
    cluster: String, after predecessor: ClusterCA?, at wall: Instant
  ) throws(Fault) -> (ca: ClusterCA, bridge: Certificate?) {
    try check(cluster: cluster)
    guard wall >= managedStart else {
      throw Fault(
        .badCertificate, "this machine's clock is before 2020: set the clock before a CA is made")
    }
    let fresh: CertificateKey = try CertificateKey()
    let key: KeyHandle = try KeyHandle(pem: fresh.pem)
    func certify(by signer: ClusterCA?) throws(Fault) -> CertifiedKey {
      // All generations have one name, as GnuTLS looks for trusted CAs only under the names of a chain's last certificate.
      let draft: CertificateDraft = try CertificateDraft(
        key, commonName: cluster,
        organisation: "Posthouse cluster CA",
        from: managedStart,
        until: try end(wall, Limits.caDays))
      let issuer: CertificateDraft = try signer?.asIssuer() ?? draft
      try draft.setIssuer(issuer)
      // The path's length is not limited, because each replacement adds a bridge.
      try draft.add(NID_basic_constraints, "critical,CA:TRUE", issuer: issuer)
      try draft.add(NID_key_usage, "critical,keyCertSign", issuer: issuer)
      try draft.add(NID_subject_key_identifier, "hash", issuer: issuer)
      try draft.add(NID_authority_key_identifier, "keyid:always", issuer: issuer)
      try draft.addNames(uri: scheme + cluster, hosts: [])
      return try draft.signed(by: KeyHandle(pem: signer?.own.keyPem ?? fresh.pem), keeping: key)
    }
    let ca: ClusterCA = ClusterCA(own: try certify(by: nil), cluster: cluster)
    return (ca, predecessor == nil ? nil : try certify(by: predecessor).certificate)
  }

  /// Signs a key. Without a `node` the certificate is only a server's, and no link accepts it.
  public func certify(
    _ key: CertificateKey, name: String, node: NodeIdentity?, hosts: [String], from start: Instant,
    until end: Instant
  ) throws(Fault) -> Certificate {
    try sign(
      KeyHandle(pem: key.pem), name: name, uri: node?.uri, hosts: hosts,
      usages: node == nil ? "serverAuth" : "serverAuth,clientAuth", from: start, until: end
    ).certificate
  }
}
