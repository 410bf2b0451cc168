import AdminMessages
import Base
import BaseCrypto
import Testing

@testable import Accounts

@Suite("Named, read-only and revoked admin tokens", .timeLimit(.minutes(10)))
struct AdminTokenTests {
  private let keys = SigningKeys(current: .make(now: .zero))
  private let now = Instant(nanoseconds: 1_000 * 1_000_000_000)

  private func make(
    _ seconds: Int64, _ name: String = "", readOnly: Bool = false, by maker: AdminCredential? = nil,
    _ keys: SigningKeys? = nil
  ) throws -> (token: AdminCredential, text: String) {
    let request = AdminCreateAdminTokenRequest(ttlSeconds: seconds, name: name, readOnly: readOnly)
    var token = try AdminCredential.grant(request, to: maker, keys ?? self.keys, at: now)
    let text = token.sign(nonce: Random.bytes(8))
    return (try #require(AdminCredential.read(text, keys ?? self.keys, at: now)), text)
  }

  private func entry(_ id: String, _ name: String = "", revoked: Int64 = 0) -> AdminTokenInfo {
    AdminTokenInfo(
      id: id, name: name, expiresUnixNs: (now + .seconds(60)).nanoseconds, revokedUnixNs: revoked)
  }

  @Test("A token carries its name and access, and no changed character passes")
  func signed() throws {
    let (token, text) = try make(.max, "prometheus", readOnly: true)
    #expect(token.name == "prometheus" && token.isReadOnly)
    #expect(token.expires == 1_000 + AdminTokenLimits.readOnlySeconds)
    #expect(try make(.max, "full").token.expires == 1_000 + Int64(Limits.jwtMaxSeconds))
    for at in text.indices {
      let changed = text[..<at] + (text[at] == "a" ? "b" : "a") + text[at...].dropFirst()
      #expect(!AdminCredential.verify(String(changed), keys, at: now))
    }
  }

  @Test("A token without name or restriction has the form that older nodes accept")
  func short() throws { #expect(try make(5).text == AdminCredential.make(expires: 1_005, keys)) }

  @Test(
    "Bad names are refused",
    arguments: ["a b", "a:b", "é", "pha_x", String(repeating: "a", count: 65)])
  func names(name: String) { #expect(throws: Fault.self) { try make(5, name) } }

  @Test("A token outlives neither the expiry nor the signing key of the one that made it")
  func descendants() throws {
    let maker = try make(5).token
    #expect(try make(86_400, readOnly: true, by: maker).token.expires == maker.expires)
    let rotated = SigningKeys(current: .make(now: .zero), previous: keys.current)
    let text = try make(5, by: maker, rotated).text
    #expect(!AdminCredential.verify(text, SigningKeys(current: rotated.current), at: now))
    let reader = try make(5, readOnly: true).token
    #expect(throws: Fault.self) { try make(5, readOnly: true, by: reader) }
  }

  @Test("A revocation reaches the longest chain of descendants")
  func chain() throws {
    let first = try make(5).token
    var last = first
    let name = String(repeating: "a", count: AdminTokenLimits.nameBytes)
    for _ in 0..<AdminTokenLimits.ancestors { last = try make(5, name, by: last).token }
    #expect(throws: Fault.self) { try make(5, by: last) }
    var list = AdminTokenList()
    #expect(list.revocation(last.id, ancestors: last.ancestors) == nil)
    _ = list.merge([entry(first.id, revoked: 7)], at: now)
    #expect(list.revocation(last.id, ancestors: last.ancestors) == 7)
  }

  @Test("Lists merge in any order, keep revocations, and forget what has long expired")
  func merging() throws {
    let entries = [entry("a", "ci"), entry("a", "ci", revoked: 7), entry("b", "ci")]
    var one = AdminTokenList()
    var other = AdminTokenList()
    _ = one.merge(entries, at: now)
    _ = other.merge(entries.reversed(), at: now)
    #expect(one.digest == other.digest && other.revocation("a", ancestors: []) == 7)
    #expect(try one.find("ci", at: now).id == "b")
    _ = one.merge([entry("c", "ci")], at: now)
    #expect(one.digest != other.digest)
    #expect(throws: Fault.self) { try one.find("ci", at: now) }
    #expect(one.expire(at: now + .seconds(60 + Limits.clusterClockSeconds)).isEmpty)
    #expect(one.expire(at: now + .seconds(86_400)).count == 3 && one.digest == 0)
  }
}
