import Foundation
import MLSVectors
import Testing

/// Our MLS passes the working group's test vectors.
@Suite("RFC 9420 test vectors", .timeLimit(.minutes(10)), .needsVectors)
struct VectorTests {
  private func expectAgreement(_ cases: [[String: Any]], in file: String) throws {
    for one in cases {
      let json = [UInt8](try JSONSerialization.data(withJSONObject: one))
      #expect(MLSVectorChecks.failures(of: json, in: file) == [])
    }
  }

  @Test(
    "The parts of the protocol agree with the working group's vectors, in all seven suites",
    arguments: [
      ("crypto-basics", Int.max), ("deserialization", .max), ("tree-math", .max), ("messages", 60),
      ("tree-validation", 28), ("tree-operations", .max), ("key-schedule", .max),
      ("psk_secret", .max), ("transcript-hashes", .max), ("secret-tree", .max), ("treekem", 21),
      ("message-protection", .max),
    ])
  func parts(file: String, count: Int) throws {
    try expectAgreement(try Vectors.cases(file, atMost: count), in: file)
  }

  /// The recordings of `branch` and `reinit` end before the group is branched or reinitialised.
  @Test(
    "A member joins recorded groups of other libraries",
    arguments: [
      ("passive-client-welcome", 14), ("interop-passive/application", 7),
      ("interop-passive/branch", 14), ("interop-passive/reinit", 14),
      ("interop-passive/welcome_join", 14),
    ])
  func welcomes(file: String, count: Int) throws {
    try expectAgreement(try Vectors.cases(file, atMost: count), in: file)
  }

  @Test(
    "A member follows the proposals and commits of recorded groups",
    arguments: [
      ("passive-client-handling-commit", 14), ("passive-client-random", 1),
      ("interop-passive/commit", 28), ("interop-passive/external_join", 14),
      ("interop-passive/external_proposals", 14),
    ])
  func commits(file: String, count: Int) throws {
    let cases = try Vectors.cases(file, atMost: count)
    let hasCommit = cases.contains { ($0["epochs"] as? [Any])?.isEmpty == false }
    try #require(hasCommit, "no chosen case has a commit")
    try expectAgreement(cases, in: file)
  }

  @Test("A wrong vector is noticed")
  func planted() throws {
    var one = try #require(try Vectors.cases("tree-math").first)
    one["root"] = 99
    let json = [UInt8](try JSONSerialization.data(withJSONObject: one))
    #expect(MLSVectorChecks.failures(of: json, in: "tree-math").count == 1)
  }
}
