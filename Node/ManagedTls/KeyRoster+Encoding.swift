package import Base
internal import BaseCrypto
internal import Digest

// The file and the wire have the same form: a version, the fields, and the SHA-256 of both.
extension KeyRoster {
  private static let version: UInt8 = 1
  private static let checksumBytes: Int = 32

  /// The bytes are secret, because they contain the CAs' keys.
  package var encoded: [UInt8] {
    let body: [UInt8] = wireBytes(
      Self.version, cluster, certificateLife.nanoseconds, members, caList)
    return body + sha256(body)
  }

  /// Throws `damaged` unless a node could run on the roster.
  package init(decoding bytes: [UInt8]) throws(Fault) {
    let body: [UInt8] = bytes.dropLast(Self.checksumBytes)
    guard bytes.count <= Self.maximumBytes, sha256(body) == bytes.suffix(Self.checksumBytes) else {
      throw Fault(.damaged, "the roster's checksum is wrong")
    }
    let read: KeyRoster? = try? body.readWhole { r throws(ReadError) in
      try r.expect(Self.version)
      return try KeyRoster(
        cluster: r.get(), certificateLife: Interval(nanoseconds: r.get()), members: r.get(),
        caList: r.get())
    }
    guard let read, read.isValid else {
      throw Fault(.damaged, "the roster is malformed, or of a later version")
    }
    self = read
  }

  private var isValid: Bool {
    var sorted: KeyRoster = self
    sorted.sort()
    guard sorted == self, Self.lives.contains(certificateLife),
      caList.first?.stage.phase == .sole, Set(members.map(\.key)).count == members.count,
      members.allSatisfy({ $0.loaded <= stage })
    else { return false }
    return caList.allSatisfy { one in
      (try? one.open())?.cluster == cluster && one.stage.fingerprint == sha256(one.certificate)
        && one.evictions <= evictions && one.bridges.count <= Self.maximumBridges
        && one.bridges.allSatisfy { (try? Certificate(der: $0)) != nil }
    }
  }
}

extension KeyRoster.Status: WireValue {}
extension KeyRoster.Phase: WireValue {}

extension KeyRoster.Stage: WireValue {
  package func put(into w: inout ByteWriter) { w.put(generation, fingerprint, phase) }

  package static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try Self(generation: r.get(), fingerprint: r.get(), phase: r.get())
  }
}

extension KeyRoster.Member: WireValue {
  package func put(into w: inout ByteWriter) {
    w.put(key, node.value, name, hosts, status, rank, loaded)
  }

  package static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    let key: [UInt8] = try r.get()
    let node: NodeID = NodeID(try r.get(UInt64.self))
    let name: String = try r.get()
    let hosts: [String] = try r.get()
    guard var member = try? Self(key: key, node: node, name: name, hosts: hosts) else {
      throw .malformed
    }
    member.status = try r.get()
    member.rank = try r.get()
    member.loaded = try r.get()
    return member
  }
}

extension KeyRoster.CA: WireValue {
  func put(into w: inout ByteWriter) { w.put(stage, evictions, certificate, key, bridges) }

  static func get(from r: inout ByteReader) throws(ReadError) -> Self {
    try Self(
      stage: r.get(), evictions: r.get(), certificate: r.get(), key: r.get(), bridges: r.get())
  }
}
