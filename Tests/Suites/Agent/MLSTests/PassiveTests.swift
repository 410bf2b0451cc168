import BaseCrypto
import Foundation
import Testing

@testable import MLS
@testable import MLSCrypto

/// A member that only listens: it joins recorded groups of other libraries and follows them epoch by epoch.
@Suite("Following groups of others", .timeLimit(.minutes(10)), .needsVectors)
struct PassiveTests {
  /// The recordings of `branch` and `reinit` end before the group is branched or reinitialised.
  @Test(
    "Welcomes of recorded groups",
    arguments: [
      ("passive-client-welcome", 14), ("interop-passive/application", 7),
      ("interop-passive/branch", 14), ("interop-passive/reinit", 14),
      ("interop-passive/welcome_join", 14),
    ])
  func welcomes(file: String, count: Int) throws {
    for one in try Vectors.cases(file, atMost: count) { try follow(one) }
  }

  @Test(
    "Proposals and commits of recorded groups",
    arguments: [
      ("passive-client-handling-commit", 14), ("passive-client-random", 1),
      ("interop-passive/commit", 28), ("interop-passive/external_join", 14),
      ("interop-passive/external_proposals", 14),
    ])
  func commits(file: String, count: Int) throws {
    let cases = try Vectors.cases(file, atMost: count)
    try #require(cases.contains { !$0.list("epochs").isEmpty }, "no chosen case has a commit")
    for one in cases { try follow(one) }
  }

  @Test("A recorded external join is refused unless the host allows such joins")
  func externalJoinRefused() throws {
    let cases = try Vectors.cases("interop-passive/external_join")
    let one = try #require(cases.first { !$0.list("epochs").isEmpty })
    var group = try join(one, policy: MembersPolicy())
    let commit = try MLSMessage(decoding: one.list("epochs")[0].hex("commit"))
    #expect(
      throws: MLSError.notAuthentic("commit: the host lets nobody join without an invitation")
    ) { _ = try group.receive(commit) }
    #expect(group.authenticator == one.hex("initial_epoch_authenticator"))
  }

  private func join(_ one: Case, policy: MembersPolicy) throws -> Group {
    let suite = one.suite
    let package = try #require(try MLSMessage(decoding: one.hex("key_package")).keyPackage)
    let own = try KeyPackageSecrets(
      package, signatureKey: try SignatureKey(suite, Secret(one.hex("signature_priv"))),
      initSecret: Secret(one.hex("init_priv")), leafSecret: Secret(one.hex("encryption_priv")))
    let shared = Dictionary(
      uniqueKeysWithValues: one.list("external_psks").map {
        ($0.hex("psk_id"), Secret($0.hex("psk")))
      })
    let welcome = try #require(try MLSMessage(decoding: one.hex("welcome")).welcome)
    let tree = one.has("ratchet_tree") ? one.hex("ratchet_tree") : nil
    let group = try Group(
      joining: welcome, [own], tree: tree, policy: policy, preSharedKeys: { shared[$0] })
    #expect(group.authenticator == one.hex("initial_epoch_authenticator"))
    return group
  }

  private func follow(_ one: Case) throws {
    var group = try join(one, policy: MembersPolicy(allowsExternalJoins: true))
    for epoch in one.list("epochs") {
      for proposal in epoch.texts("proposals") {
        let message = try MLSMessage(decoding: Case.bytes(proposal ?? ""))
        guard case .proposal = try group.receive(message) else {
          Issue.record("a proposal that is none")
          return
        }
      }
      switch try group.receive(try MLSMessage(decoding: epoch.hex("commit"))) {
      case .commit(let staged): try group.merge(staged)
      default: Issue.record("a commit that is none")
      }
      #expect(group.authenticator == epoch.hex("epoch_authenticator"))
    }
  }
}
