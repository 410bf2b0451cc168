import AdminMessages
import Base
import Codec
import Digest
import Testing

@testable import ManagedTls
@testable import Operations

/// A cluster of n1 and n2, with the tokens of n1.
private struct Desk {
  var wall: Instant = Instant(nanoseconds: 1_800_000_000_000_000_000)
  var roster: KeyRoster
  var ledger: JoinLedger = JoinLedger()
  private var count: Int = 0

  init() throws {
    let first = try KeyRoster.Member(
      key: sha256(utf8: "n1"), node: NodeID(1), name: "n1", hosts: [])
    roster = try KeyRoster(cluster: "prod", first: first, life: KeyRoster.defaultLife, at: wall)
    try roster.admit(
      KeyRoster.Member(key: sha256(utf8: "n2"), node: NodeID(2), name: "n2", hosts: []))
  }

  mutating func token(replacing name: String = "", by lineage: [String] = []) throws -> JoinToken {
    count += 1
    let token = JoinToken(
      address: "[::1]:7000", nodeKey: sha256(utf8: "n1"), caFingerprint: roster.caFingerprint,
      secret: Array(sha256(utf8: "\(count)").prefix(JoinToken.secretBytes)))
    _ = try ledger.add(
      token, AdminCreateJoinTokenRequest(lifeSeconds: 60, replaces: name),
      by: JoinLedger.Maker(lineage: lineage), in: roster, at: wall)
    return token
  }

  /// Returns the name of the admitted node, or the refusal.
  mutating func join(
    _ token: JoinToken, key: String = "a", _ edit: (inout AdminJoinRequest) -> Void = { _ in }
  ) -> String {
    var request = AdminJoinRequest(
      secret: token.secret, key: sha256(utf8: key), proof: sha256(utf8: "proof"), name: "n3")
    edit(&request)
    do throws(Fault) {
      let grant = try ledger.consume(request, in: roster, at: wall)
      if !request.isTrial { try grant.apply(to: &roster) }
      return grant.member.name
    } catch {
      return error.detail
    }
  }
}

@Suite struct JoinLedgerTests {
  @Test func aTokenIsRevokedWithItsOperator() throws {
    var desk = try Desk()
    let tokens = try [["alice"], ["alice", "ci"], ["bob"], []].map { try desk.token(by: $0) }
    desk.ledger.revoke { $0.lineage.contains("alice") }
    let answers = tokens.map { token in desk.join(token) { $0.isTrial = true } }
    #expect(answers.map { $0.includes("was revoked") } == [true, true, false, false])
  }

  @Test func onlyTheHolderOfTheKeyCanRepeatAJoin() throws {
    var desk = try Desk()
    let token = try desk.token()
    #expect(desk.join(token, key: "b", { $0.isTrial = true }) == "n3")
    #expect(desk.join(token) == "n3")
    #expect(desk.join(token, { $0.name = "n4" }) == "n3")
    let others = [
      desk.join(token, key: "b"), desk.join(token) { $0.proof = sha256(utf8: "guess") },
    ]
    #expect(others.allSatisfy { $0.includes("already used by n3") })
    #expect(desk.roster.members.count == 3)
    #expect(
      AdminJoinTokenRecords(records: desk.ledger.records).encoded().firstRange(of: token.secret)
        == nil)
  }

  @Test(arguments: ["expired", "revoked", "cancelled", "unknown"], [false, true])
  func anInvalidTokenJoinsNothing(reason: String, wasUsed: Bool) throws {
    var desk = try Desk()
    var token = try desk.token()
    if wasUsed { _ = desk.join(token) }
    switch reason {
    case "expired": desk.wall = desk.wall + .seconds(60)
    case "revoked": _ = try desk.ledger.revoke(token.id)
    case "cancelled": try desk.roster.evict("n2", at: NodeID(1))
    default: token.secret[0] ^= 1
    }
    let answer = desk.join(token)
    #expect(answer.includes(reason))
  }

  @Test func aNodeIsReplacedOnlyByATokenForItsCurrentKey() throws {
    var desk = try Desk()
    let plain = try desk.token()
    let first = try desk.token(replacing: "n2")
    let second = try desk.token(replacing: "n2")
    let restored = AdminDirectoryFacts(cluster: "prod", nodeID: 2, isUsed: true)
    var refusals = [
      desk.join(plain) { $0.name = "n2" }, desk.join(plain) { $0.directory = restored },
    ]
    #expect(desk.join(first, { $0.directory = restored }) == "n2")
    #expect(desk.roster.admits(key: sha256(utf8: "a"), node: NodeID(2)))
    refusals.append(desk.join(second, key: "b"))
    #expect(refusals.allSatisfy { $0.includes("--replace n2") })
    #expect(desk.join(plain, key: "c") == "n3")
  }

  @Test func aMembersFingerprintRequiresATokenForThatMember() throws {
    var desk = try Desk()
    let tokens = [try desk.token(), try desk.token(replacing: "n2")]
    let answers = tokens.map { desk.join($0, key: "n2") }
    #expect(answers[0].includes("--replace n2") && answers[1] == "n2")
  }

  @Test func aGrantDoesNotReplaceAKeyThatCameAfterIt() throws {
    var desk = try Desk()
    let key = sha256(utf8: "b")
    let request = AdminJoinRequest(
      secret: try desk.token(replacing: "n2").secret, key: key, proof: key)
    let late = try desk.ledger.consume(request, in: desk.roster, at: desk.wall)
    _ = desk.join(try desk.token(replacing: "n2"))
    #expect(throws: Fault.self) { try late.apply(to: &desk.roster) }
  }

  @Test func aFullLedgerDropsOnlyInvalidTokens() throws {
    var desk = try Desk()
    for _ in 0..<JoinLedger.capacity { _ = try desk.token() }
    #expect(throws: Fault.self) { try desk.token() }
    desk.wall = desk.wall + .seconds(60)
    _ = try desk.token()
    #expect(desk.ledger.records.count == JoinLedger.capacity)
  }

  @Test func everyTypoInATokenIsNoticed() throws {
    var desk = try Desk()
    let token = try desk.token()
    let letters = Array(token.text)
    #expect(try JoinToken(parsing: String(letters[..<70] + "\r\n " + letters[70...])) == token)
    for at in letters.indices {
      var typo = letters
      typo[at] = typo[at] == "2" ? "3" : "2"
      #expect(throws: Fault.self) { try JoinToken(parsing: String(typo)) }
      #expect(throws: Fault.self) { try JoinToken(parsing: String(letters[..<at])) }
    }
  }
}
