import AdminMessages
import Testing

@testable import Checks

@Suite("check compares the nodes' etcd versions")
struct EtcdVersionCheckTests {
  private func finding(_ versions: String..., bundled: Bool = false, due: Bool = false) -> Finding?
  {
    var status = AdminMetadataStatus(store: "etcd", bundled: bundled)
    status.programs = zip(1..., versions).map {
      AdminMetadataProgram(node: "n\($0)", version: $1, bundledVersion: "3.5.30", restartDue: due)
    }
    var health = Health()
    health.members = AdminListNodesResponse(metadata: status)
    return Check.etcdVersions.look(health).first
  }

  @Test("Different minor versions are named with their nodes")
  func mismatch() throws {
    let found = try #require(finding("3.4.23", "3.5.16"))
    #expect(found.grade == .warning)
    #expect(found.text.contains("3.4.23 on n1; 3.5.16 on n2"))
    #expect(found.advice.contains("metadata upgrade"))
  }

  @Test("Different patch versions, and a version that is not read yet, are no finding")
  func patches() {
    #expect(finding("3.5.30", "3.5.16", "", bundled: true) == nil)
  }

  @Test("An upgrade that is available is no warning, but one that has begun is")
  func upgrade() {
    #expect(finding("3.4.23", "3.4.23")?.grade == .ok)
    #expect(finding("3.4.23", "3.4.23", bundled: true, due: true)?.grade == .warning)
  }

  @Test("The first node that runs the bundled etcd unasked is a warning")
  func early() {
    #expect(finding("3.5.30")?.text.contains("no older etcd can join") == true)
  }
}
