package import Base
package import BaseCrypto
internal import DiskFiles
internal import Glibc
internal import Report

/// The directory has a managed node's keys, roster and certificates. All methods block.
///
/// The keys never change, and the roster is replaced atomically. The certificates follow from those, and `renew` rewrites
/// them at each start, so a kill at any point leaves a directory that starts.
package struct CertificateDirectory: Sendable {
  private static let suffix: String = "/certificates"
  package let path: String

  package init(path: String) { self.path = path }
  package init(data: String) { path = data + Self.suffix }

  package var rosterFile: String { path + "/roster" }
  package var caFile: String { path + "/" + ClusterFiles.ca }
  package var nodeCertificate: String { path + "/" + ClusterFiles.node }
  package var nodeKey: String { path + "/" + ClusterFiles.nodeKey }
  package var edgeCertificate: String { path + "/edge.pem" }
  package var edgeKey: String { path + "/edge.key" }

  package var hasRoster: Bool { fileIdentity(rosterFile) != nil }

  /// A node that has lost its roster stays managed, or it would accept evicted nodes again.
  package var isManaged: Bool {
    hasRoster
      || path.hasSuffix(Self.suffix)
        && fileIdentity(path.dropLast(Self.suffix.count) + "/cluster.toml") != nil
  }

  package func roster() throws(Fault) -> KeyRoster {
    try read(rosterFile, cure: "copy the file from another node", KeyRoster.init(decoding:))
  }

  // MARK: making a directory

  /// Makes the directory of a cluster's first node.
  @discardableResult
  package func create(
    cluster: String, node: NodeID, name: String, hosts: [String],
    life: Interval = KeyRoster.defaultLife, at wall: Instant
  ) throws(Fault) -> KeyRoster {
    let first: KeyRoster.Member = try .init(key: prepareKey(), node: node, name: name, hosts: hosts)
    let roster: KeyRoster = try KeyRoster(cluster: cluster, first: first, life: life, at: wall)
    try locked { () throws(Fault) in
      if hasRoster { throw Fault(.conflict, "\(path) already belongs to a cluster") }
      try write(roster)
    }
    try renew(at: wall)
    return roster
  }

  /// Makes the node's key unless it exists, and returns its fingerprint.
  package func prepareKey() throws(Fault) -> [UInt8] {
    try Folder.make(path)
    try syncDirectory(path + "/..")
    return try locked { () throws(Fault) in
      if fileIdentity(nodeKey) == nil { try PrivateFile.write(nodeKey, CertificateKey().pem) }
      return try key(nodeKey).fingerprint
    }
  }

  /// Completes the directory with a roster that admits the prepared key.
  @discardableResult
  package func install(_ roster: KeyRoster, at wall: Instant) throws(Fault) -> KeyRoster.Member {
    let own: KeyRoster.Member = try member(of: roster)
    try locked { () throws(Fault) in try write(roster) }
    try renew(at: wall)
    return own
  }

  /// Makes the directory from the results of `KeyRoster.forRestore`.
  @discardableResult
  package func restore(
    _ roster: KeyRoster, key: BaseCrypto.Secret, at wall: Instant
  ) throws(Fault) -> KeyRoster.Member {
    try Folder.make(path)
    try syncDirectory(path + "/..")
    try PrivateFile.write(nodeKey, CertificateKey(pem: key).pem)
    return try install(roster, at: wall)
  }

  /// Throws the fault that would keep this process from starting or renewing. The directory stays unchanged.
  @discardableResult
  package func verify(at wall: Instant) throws(Fault) -> KeyRoster.Member {
    let roster: KeyRoster = try roster()
    _ = try signer(of: roster, at: wall)
    guard access(path, W_OK) == 0 else { throw systemFault("write to", path) }
    return try member(of: roster)
  }

  // MARK: renewal

  /// Rewrites the certificates that are due, damaged or behind the roster, and returns their paths. `current` is the roster of
  /// the running node; nil reads the file.
  @discardableResult
  package func renew(by current: KeyRoster? = nil, at wall: Instant) throws(Fault) -> [String] {
    try locked { () throws(Fault) in
      let roster: KeyRoster = if let current { current } else { try self.roster() }
      let own: KeyRoster.Member = try member(of: roster)
      let ca: ClusterCA = try signer(of: roster, at: wall)
      if (try? key(edgeKey)) == nil { try PrivateFile.write(edgeKey, CertificateKey().pem) }
      let node: LeafOrder = LeafOrder(
        key: try key(nodeKey), name: own.name,
        node: NodeIdentity(cluster: roster.cluster, node: own.node), hosts: own.hosts)
      let edge: LeafOrder = LeafOrder(
        key: try key(edgeKey), name: own.name, node: nil, hosts: roster.edgeHosts(of: own))
      func leaf(_ order: LeafOrder, in file: String) throws(Fault) -> Certificate {
        let old: Certificate? = try? CertificateFile.certificates(file).first
        return try order.fill(keeping: old, from: ca, life: roster.certificateLife, at: wall)
      }
      let bridges: [Certificate] = try roster.signer.bridges.map(Certificate.init(der:))
      let wanted: [(String, [Certificate])] = [
        (caFile, try roster.trustedCAs()),
        (nodeCertificate, [try leaf(node, in: nodeCertificate)]),
        (edgeCertificate, [try leaf(edge, in: edgeCertificate)] + bridges),
      ]
      let changed: [(path: String, content: BaseCrypto.Secret)] = wanted.compactMap {
        file, certificates in
        let pem: [UInt8] = certificates.flatMap(\.pem)
        return (try? CertificateFile.read(file)) == pem ? nil : (file, Secret(pem))
      }
      try PrivateFile.write(changed)
      return changed.map(\.path)
    }
  }

  private func signer(of roster: KeyRoster, at wall: Instant) throws(Fault) -> ClusterCA {
    let ca: ClusterCA = try roster.signer.open()
    let own: Certificate = ca.own.certificate
    guard own.notBefore <= wall, wall < own.notAfter else {
      throw Fault(
        .badCertificate,
        "the CA in \(rosterFile) is valid from \(Timestamp.text(own.notBefore)) to "
          + "\(Timestamp.text(own.notAfter)); is this machine's clock wrong?")
    }
    return ca
  }

  // MARK: files

  func member(of roster: KeyRoster) throws(Fault) -> KeyRoster.Member {
    guard let own = roster.member(key: try key(nodeKey).fingerprint), own.status == .admitted else {
      throw Fault(.badCertificate, "the roster of \(roster.cluster) does not admit \(nodeKey)")
    }
    return own
  }

  func write(_ roster: KeyRoster) throws(Fault) {
    let bytes: [UInt8] = roster.encoded
    guard bytes.count <= KeyRoster.maximumBytes else {
      throw Fault(.tooLarge, "the roster would have \(bytes.count) bytes")
    }
    try PrivateFile.write(rosterFile, bytes)
  }

  private func key(_ file: String) throws(Fault) -> CertificateKey {
    try read(file, cure: "join the cluster again with an empty directory") { bytes throws(Fault) in
      try CertificateKey(pem: Secret(bytes))
    }
  }

  private func read<Value>(
    _ file: String, cure: String, _ parse: ([UInt8]) throws(Fault) -> Value
  ) throws(Fault) -> Value {
    guard let bytes = try PrivateFile.read(file, limit: KeyRoster.maximumBytes) else {
      throw Fault(.badCertificate, "\(file) is missing: \(cure)")
    }
    do throws(Fault) {
      return try parse(bytes)
    } catch {
      throw Fault(.badCertificate, "\(file): \(error.detail); \(cure)")
    }
  }

  /// Excludes other processes, such as the successor in a hot restart.
  private func locked<Value>(_ work: () throws(Fault) -> Value) throws(Fault) -> Value {
    let descriptor: Int32 = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard descriptor >= 0 else { throw systemFault("open", path) }
    defer { close(descriptor) }
    while flock(descriptor, LOCK_EX) != 0 {
      guard errno == EINTR else { throw systemFault("lock", path) }
    }
    return try work()
  }
}
