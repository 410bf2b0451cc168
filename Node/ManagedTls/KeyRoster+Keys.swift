package import Base
package import BaseCrypto

extension KeyRoster.Member {
  /// Throws `usage` for anything that a certificate cannot say.
  package init(key: [UInt8], node: NodeID, name: String, hosts: [String]) throws(Fault) {
    try ClusterCA.check(name: name, hosts: hosts)
    guard key.count == 32, node != .none else {
      throw Fault(.usage, "a node requires a key's fingerprint of 32 bytes, and an id other than 0")
    }
    guard hosts.count <= KeyRoster.maximumHosts else {
      throw Fault(.usage, "a node has at most \(KeyRoster.maximumHosts) hosts")
    }
    // Addresses get the spelling in which they are read from a certificate.
    let spelled: [String] = hosts.map { HostAddress.bytes($0).flatMap(HostAddress.text) ?? $0 }
    self.init(unchecked: key, node: node, name: name, hosts: spelled)
  }
}

extension KeyRoster.CA {
  init(_ ca: ClusterCA, generation: UInt32, phase: KeyRoster.Phase, evictions: Int) {
    stage = KeyRoster.Stage(
      generation: generation, fingerprint: ca.own.certificate.fingerprint, phase: phase)
    self.evictions = UInt32(clamping: evictions)
    certificate = ca.own.certificate.der
    key = ca.own.keyPem.withUnsafeBytes { [UInt8]($0) }
  }

  func open() throws(Fault) -> ClusterCA {
    try ClusterCA(certificatePem: Certificate(der: certificate).pem, keyPem: Secret(key))
  }
}

extension KeyRoster {
  /// Makes the roster of a new cluster, with a fresh CA.
  package init(cluster: String, first: Member, life: Interval, at wall: Instant) throws(Fault) {
    guard Self.lives.contains(life) else {
      throw Fault(.usage, "the life of a certificate is 3m to 365d")
    }
    let ca: ClusterCA = try ClusterCA.makeManaged(cluster: cluster, after: nil, at: wall).ca
    self.init(
      cluster: cluster, certificateLife: life, members: [first],
      caList: [CA(ca, generation: 1, phase: .sole, evictions: 0)])
  }

  /// Returns whether the certificate's key is admitted for the node that the certificate names.
  package func admits(_ peer: Certificate) -> Bool {
    guard let identity = peer.node, identity.cluster == cluster else { return false }
    return admits(key: peer.keyFingerprint, node: identity.node)
  }

  /// Returns the CAs that links accept, the signing one first.
  package func trustedCAs() throws(Fault) -> [Certificate] {
    try ([signer] + caList.filter { $0 != signer }).map { one throws(Fault) in
      try Certificate(der: one.certificate)
    }
  }

  /// Begins to replace the CA of this generation. The call does nothing if that has begun, so it can be repeated.
  package mutating func replaceCA(generation: UInt32, at wall: Instant) throws(Fault) {
    guard caList.count == 1, generation == stage.generation else { return }
    guard generation < .max else { throw Fault(.conflict, "the CA has the last generation") }
    let (ca, bridge) = try ClusterCA.makeManaged(cluster: cluster, after: signer.open(), at: wall)
    var next: CA = CA(
      ca, generation: generation + 1, phase: .trusted, evictions: evictions)
    next.bridges = [bridge?.der].compactMap(\.self) + signer.bridges.prefix(Self.maximumBridges - 1)
    propose(next)
  }

  /// Returns a roster that admits a fresh key for each node in place of its own, and those keys as PEM.
  package func forRestore() throws(Fault) -> (roster: KeyRoster, keys: [NodeID: Secret]) {
    var restored: KeyRoster = self
    var keys: [NodeID: Secret] = [:]
    for (at, old) in members.enumerated() where old.status == .admitted {
      restored.members[at].status = .replaced
      if keys[old.node] != nil { continue }
      let key: CertificateKey = try CertificateKey()
      var fresh: Member = old
      fresh.key = key.fingerprint
      restored.members.append(fresh)
      keys[old.node] = key.pem
    }
    restored.sort()
    return (restored, keys)
  }
}
