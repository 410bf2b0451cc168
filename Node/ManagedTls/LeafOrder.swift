internal import Base
internal import BaseCrypto

/// An order has all that a node's or an edge's certificate says, and decides when that certificate is renewed.
struct LeafOrder {
  let key: CertificateKey
  let name: String
  /// The edge's certificate names no node.
  let node: NodeIdentity?
  let hosts: [String]

  /// Returns the old certificate while it matches the order and is in the first half of its validity, or else a new one.
  func fill(
    keeping old: Certificate?, from ca: ClusterCA, life: Interval, at wall: Instant
  ) throws(Fault) -> Certificate {
    let issuer: Certificate = ca.own.certificate
    if let old, matches(old), old.isSigned(by: issuer), old.notBefore <= wall,
      old.notAfter - wall > wall - old.notBefore || old.notAfter == issuer.notAfter
    {
      return old
    }
    // Warnings begin in the last third of the validity, where a whole hour of backdating would put a short life from its start.
    let backdate: Int64 = min(Limits.certificateBackdateSeconds, life.wholeSeconds / 3)
    return try ca.certify(
      key, name: name, node: node, hosts: hosts, from: wall + .seconds(-backdate),
      until: wall + life)
  }

  private func matches(_ old: Certificate) -> Bool {
    old.keyFingerprint == key.fingerprint && old.subject == name && old.hosts == hosts
      && old.node?.uri == node?.uri
  }
}
