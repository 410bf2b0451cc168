import AdminMessages
import Testing

@testable import Checks

@Suite("The check of versions")
struct VersionCheckTests {
  @Test(
    "Nodes on other versions or commits are named; an unknown commit is no difference",
    arguments: [
      ("0.2.0", "aaaaaaa", true, "0.2.0 (aaaaaaa)"),
      ("0.2.0", "", true, "0.2.0, 0.2.0 (aaaaaaa)"),
      ("0.1.0", "", false, "0.1.0 on n2; 0.2.0 (aaaaaaa) on n1, n3"),
      ("0.2.0", "bbbbbbb", false, "0.2.0 (aaaaaaa) on n1, n3; 0.2.0 (bbbbbbb) on n2"),
    ])
  func mixed(version: String, commit: String, isWell: Bool, text: String) {
    let finding = Check.compareVersions([
      AdminClusterNode(name: "n1", version: "0.2.0", commit: "aaaaaaa"),
      AdminClusterNode(name: "n2", version: version, commit: commit),
      AdminClusterNode(name: "n3", version: "0.2.0", commit: "aaaaaaa"),
    ])
    #expect(finding.grade == (isWell ? .ok : .warning))
    #expect(finding.text == text)
  }
}
