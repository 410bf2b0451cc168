import Base
import BaseCrypto
import FoundationEssentials
import Testing

@testable import ManagedTls

final class CertificateDirectoryTests {
  let data: String = FileManager.default.temporaryDirectory.path + "/managed-\(Random.uint64())"
  let start: Instant = Instant.zero + .seconds(1_800_000_000)
  let directory: CertificateDirectory
  let roster: KeyRoster

  init() throws {
    directory = CertificateDirectory(data: data)
    roster = try directory.create(
      cluster: "prod", node: NodeID(7), name: "n1", hosts: ["n1.example.org", "0:0::1"],
      life: .minutes(3), at: start)
  }

  deinit { try? FileManager.default.removeItem(atPath: data) }

  func leaf() throws -> Certificate {
    try CertificateFile.certificates(directory.nodeCertificate)[0]
  }

  @Test("Renewal precedes every warning, follows jumps of the clock, and changes only the dates")
  func renewal() throws {
    let first: Certificate = try leaf()
    #expect(first.age(at: start + .seconds(95)) == .valid)
    #expect(first.age(at: start + .seconds(105)) == .endsSoon)
    #expect(try directory.renew(at: start + .seconds(55)).isEmpty)
    for seconds: Int64 in [60, 400 * 86_400, 0] {
      let wall: Instant = start + .seconds(seconds)
      #expect(try directory.renew(at: wall).count == 2)
      let next: Certificate = try leaf()
      #expect(next.notAfter == wall + .minutes(3) && roster.admits(next))
      #expect(next.hosts == first.hosts && next.subject == first.subject)
    }
  }

  @Test(
    "A cluster that was made while the clock was ahead starts once the clock is set right",
    arguments: [8 * 3_600, 5 * 365 * 86_400] as [Int64])
  func clockSetBack(seconds: Int64) throws {
    let wall = start + .seconds(-seconds)
    try directory.verify(at: wall)
    try directory.renew(at: wall)
    #expect(try leaf().age(at: wall) == .valid)
    #expect(try CertificateFile.certificates(directory.caFile)[0].age(at: wall) == .valid)
  }

  @Test("A clock that was never set makes no cluster, whose CA would have expired")
  func clockNeverSet() throws {
    let other = CertificateDirectory(data: data + "/other")
    let fault = #expect(throws: Fault.self) {
      try other.create(
        cluster: "prod", node: NodeID(7), name: "n1", hosts: [], at: Instant.zero + .seconds(60))
    }
    #expect(fault?.code == .badCertificate && !other.hasRoster)
  }

  @Test("The CA's signature alone admits nobody")
  func admission() throws {
    let edge: Certificate = try CertificateFile.certificates(directory.edgeCertificate)[0]
    #expect(edge.node == nil && roster.member(key: edge.keyFingerprint) == nil)
    let forged = try roster.signer.open().issue(node: NodeID(7), name: "n1", at: start)
    #expect(!roster.admits(forged.certificate))
    let (restored, keys) = try roster.forRestore()
    #expect(try !restored.admits(leaf()))
    try directory.restore(restored, key: #require(keys[NodeID(7)]), at: start)
    let fresh: Certificate = try leaf()
    #expect(restored.admits(fresh) && !roster.admits(fresh))
  }

  @Test("A start repairs the files that a kill in any phase has left behind or cut short")
  func kills() throws {
    var next: KeyRoster = roster
    for _ in 0..<2 { try next.replaceCA(generation: 1, at: start) }
    for file in [directory.nodeCertificate, directory.edgeKey, directory.caFile] {
      try directory.write(next)
      for path in [file, file + ".new"] { try PrivateFile.write(path, Array("-----BEGIN".utf8)) }
      try directory.verify(at: start)
      try directory.renew(at: start)
      #expect(try leaf().isSigned(by: CertificateFile.certificates(directory.caFile)[0]))
      _ = try KeyedChain(certificate: directory.edgeCertificate, key: directory.edgeKey)
      next.acknowledge(next.stage, by: next.members[0].key)
    }
    #expect(next.stage.generation == 2 && !next.isReplacingCA)
    let chain: [Certificate] = try CertificateFile.certificates(directory.edgeCertificate)
    try #require(chain.count == 2 && chain[0].isSigned(by: chain[1]))
    #expect(try chain[1].isSigned(by: roster.trustedCAs()[0]))
  }

  @Test("A damaged, senseless or missing roster is refused")
  func damage() throws {
    #expect(try KeyRoster(decoding: roster.encoded) == roster)
    var broken: [KeyRoster] = [roster, roster, roster, roster]
    broken[0].caList = []
    broken[1].caList[0].key = []
    broken[2].members += roster.members
    broken[3].members[0].hosts = ["a b"]
    for bytes in broken.map(\.encoded) + [[], Array(roster.encoded.dropLast())] {
      #expect(throws: Fault.self) { try KeyRoster(decoding: bytes) }
    }
    try FileManager.default.removeItem(atPath: directory.rosterFile)
    try PrivateFile.write(data + "/cluster.toml", [UInt8]())
    #expect(throws: Fault.self) { try RosterStore(self.directory) }
  }
}
