import Base
import Digest
import Testing

@testable import Token

@Suite("Revocation logs stand in for a tenant's owner") struct LocalAdmissionTests {
  private let a = NodeID(1)
  private let b = NodeID(2)
  private var admission = LocalAdmission(startedAt: .zero + .seconds(1_000))

  /// The node has started at second 1,000, and has read the log of the only owner.
  init() {
    give(to: a, at: 1_000)
    admission.receiveLog(of: a, askedAt: at(1_003).monotonic)
  }

  private func at(_ second: Int64) -> Now {
    Now(monotonic: .zero + .seconds(second), wall: .zero + .seconds(second))
  }

  private mutating func give(to owner: NodeID, at second: Int64) {
    admission.receive(
      owners: Array(repeating: owner, count: 1 << Limits.slotBits), at: at(second).monotonic)
  }

  private func token(issued: Int64 = 1_010, org: String = "acme") -> TokenClaims {
    TokenClaims(
      tenant: TenantID(org: org), org: org, key: RecordID(1), scopes: .channels, issuedAt: issued,
      expiresAt: issued + 3_600)
  }

  @Test("until the token expires, however old the last read is, and not for a peer's agent")
  func life() {
    #expect(admission.covers(token(), at: at(4_609)))
    #expect(!admission.covers(token(), at: at(4_610)))
    #expect(!admission.covers(token(org: "acme@other"), at: at(1_020)))
  }

  @Test("not on a node that has yet to read the log") mutating func start() {
    admission = LocalAdmission(startedAt: at(1_000).wall)
    #expect(!admission.covers(token(), at: at(1_020)))
    give(to: a, at: 1_000)
    admission.receiveVerdict(on: token(), refusal: nil, at: at(1_020))
    #expect(!admission.covers(token(), at: at(1_020)))
  }

  @Test("after a move only once the new owner has listed the slot") mutating func move() {
    give(to: b, at: 1_020)
    admission.receiveLog(of: b, askedAt: at(1_022).monotonic)
    admission.receiveLog(of: a, askedAt: at(1_030).monotonic)
    #expect(!admission.covers(token(), at: at(1_030)))
    #expect(admission.needsLog(of: b, at: at(1_030).monotonic))
    admission.receiveLog(of: b, askedAt: at(1_030).monotonic)
    give(to: b, at: 1_031)
    #expect(admission.covers(token(), at: at(1_031)))
    #expect(!admission.needsLog(of: b, at: at(1_040).monotonic))
  }

  @Test("for a token from before the start only once its key is confirmed") mutating func old() {
    let old = token(issued: 999)
    admission.receiveVerdict(on: old, refusal: .unavailable, at: at(1_020))
    #expect(!admission.covers(old, at: at(1_020)))
    admission.receiveVerdict(on: old, refusal: nil, at: at(1_020))
    #expect(admission.covers(old, at: at(1_020)))
  }

  @Test(
    "not for a key that its owner has refused",
    arguments: [FaultCode.unauthorized, .keyRevoked, .tenantSuspended])
  mutating func refused(_ code: FaultCode) {
    admission.receiveVerdict(on: token(), refusal: code, at: at(1_020))
    admission.receiveVerdict(on: token(), refusal: .unavailable, at: at(1_021))
    #expect(!admission.covers(token(), at: at(1_030)))
  }

  @Test("A tenant over its rate limit waits for its owner for a minute") mutating func throttled() {
    admission.receiveVerdict(on: token(), refusal: .rateLimited, at: at(1_020))
    admission.receiveVerdict(on: token(), refusal: nil, at: at(1_021))
    #expect(admission.isThrottled(token().tenant, at: at(1_079).monotonic))
    #expect(!admission.isThrottled(token().tenant, at: at(1_080).monotonic))
  }

  @Test("An adjustable life lies between token.ttl and token.max_ttl") func adjusted() {
    var settings = TokenSettings(writer: 1)
    settings.tokenMaxSeconds = 1_000
    #expect([60, 600, 3_600].map(settings.adjustedLife) == [300, 600, 1_000])
  }
}
