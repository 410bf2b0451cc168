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

  private func listed(_ token: AdminCredential, by node: String) -> AdminTokenInfo {
    AdminTokenInfo(
      id: token.id, name: token.name, readOnly: token.isReadOnly,
      expiresUnixNs: token.expires * 1_000_000_000, ancestors: token.ancestors, nodeID: node)
  }

  @Test("After an eviction, a token and its ancestors must be listed, and be of other nodes")
  func afterEviction() throws {
    let evicted = EvictedTokens(nodeIDs: ["gone"], keys: [keys.current])
    let honest = try make(60, "honest").token
    let earlier = try make(60, "earlier").token
    let own = try make(60, "own").token
    let unlisted = try make(60, "unlisted").token
    let children = try [honest, own, unlisted].map { try make(60, by: $0).token }
    var list = AdminTokenList()
    _ = list.merge(
      [listed(honest, by: "n1"), listed(earlier, by: ""), listed(own, by: "gone")]
        + children.map { listed($0, by: "n1") }, at: now)
    let accepted = ([honest, earlier, own, unlisted] + children).filter {
      list.lists($0, despite: evicted)
    }
    #expect(accepted.map(\.id) == [honest.id, earlier.id, children[0].id])
    var longer = honest
    longer.expires += 1
    #expect(!list.lists(longer, despite: evicted))
    let due = list.revocations(of: evicted, at: now)
    #expect(due.map(\.id) == [own.id] && list.merge(due, at: now).count == 1)
    #expect(list.revocation(children[1].id, ancestors: children[1].ancestors) != nil)
    #expect(list.revocations(of: evicted, at: now).isEmpty)
  }

  @Test("An evicted node can compute a listed short token, which ends once the upgrade is complete")
  func shortAfterEviction() throws {
    let (token, text) = try make(60)
    #expect(text == AdminCredential.make(expires: token.expires, keys))
    for maker in ["", "n1"] {
      var list = AdminTokenList()
      _ = list.merge([listed(token, by: maker)], at: now)
      #expect(list.lists(token, despite: EvictedTokens(nodeIDs: ["gone"], keys: [])))
      #expect(!list.lists(token, despite: EvictedTokens(nodeIDs: ["gone"], keys: [keys.current])))
    }
  }

  @Test("An entry that an older node has stored is no short token, and gets its node back")
  func strippedEntry() throws {
    let short = try make(60).token
    var long = short
    long.requiresNonce = true
    _ = long.sign(nonce: Random.bytes(8))
    let evicted = EvictedTokens(nodeIDs: ["gone"], keys: [keys.current])
    var list = AdminTokenList()
    _ = list.merge([listed(short, by: ""), listed(long, by: "")], at: now)
    #expect(list.revocations(of: evicted, at: now).map(\.id) == [short.id])
    #expect(list.lists(long, despite: evicted))
    _ = list.merge([listed(long, by: "gone"), listed(long, by: "n1")], at: now)
    #expect(!list.lists(long, despite: evicted))
  }

  @Test("Evictions replace every key of JWTs, and admin tokens still end with the second rotation")
  func replacedKeys() throws {
    func rotated(_ keys: SigningKeys) -> SigningKeys {
      keys.announcing(.make(now: now)).activating()
    }
    let first = try make(60, "first").text
    var next = rotated(keys.bootstrapped())
    let second = try make(60, "second", next).text
    func valid() -> [Bool] { [first, second].map { AdminCredential.verify($0, next, at: now) } }
    for evictions in 1...3 {
      // The evicted node also has a key that is only announced.
      next = next.announcing(.make(now: now))
      let known = next.verifying.map(\.kid)
      next = next.announcing(replacement: .make(now: now), evictions: evictions).activating()
      #expect(next.isExposed(evictions: evictions))
      next = try #require(SigningKeys(decoding: next.droppingPrevious().encoded))
      #expect(!next.isExposed(evictions: evictions) && known.allSatisfy { next.key($0) == nil })
      #expect(valid() == [true, true])
    }
    let requested = next.announcing(replacement: .make(now: now), evictions: 4)
    #expect(!AdminCredential.verify(first, requested.activating(isRequested: true), at: now))
    next = rotated(next)
    #expect(valid() == [false, true])
    next = rotated(next)
    #expect(valid() == [false, false] && next.retired.isEmpty && !next.isExposed(evictions: 3))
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
