import Base
import TestKit
import Testing

@testable import Token

@Suite("Tokens, clocks and signing keys", .timeLimit(.minutes(10))) struct LiveTokenTests {
  private func count(_ bench: inout TokenBench, _ kid: String) throws -> (UInt64, Int64) {
    guard case .liveTokens(let count, let until) = try bench.admin(.liveTokens(kid: kid)) else {
      throw TokenBench.Unexpected()
    }
    return (count, until.nanoseconds / 1_000_000_000)
  }

  @Test("Tokens that still live are counted by the key that made them, over restarts and rotations")
  func counted() throws {
    var bench = TokenBench()
    let acme = try bench.tenant("acme")
    let bob = try bench.tenant("bob")
    for _ in 0..<3 { _ = try bench.jwt(acme, ttl: 60) }
    _ = try bench.jwt(bob, ttl: 3_600)
    #expect(try count(&bench, "k1").0 == 4)
    #expect(try count(&bench, "k0").0 == 0)
    bench.restart()
    #expect(try count(&bench, "k1").0 == 4)
    bench.engine.receiveSigningKeys(
      SigningKeySet(
        current: "k2",
        secrets: ["k1": [UInt8](repeating: 7, count: 32), "k2": [UInt8](repeating: 8, count: 32)]))
    _ = try bench.jwt(acme, ttl: 60)
    #expect(try count(&bench, "k1").0 == 4)
    #expect(try count(&bench, "k2").0 == 1)
    // A sixteenth of their life late at most.
    bench.pass(.seconds(64))
    #expect(try count(&bench, "k1").0 == 1)
    let end = try count(&bench, "k1").1
    #expect((1_800_003_600...1_800_003_825).contains(end))
    _ = try bench.admin(.suspendTenant(org: "bob"))
    #expect(try count(&bench, "k1").0 == 0)
    #expect(try bench.fault(acme, .liveTokens(kid: "k1")) == .forbidden)
  }

  @Test("A tally stays small, whatever lives are asked for")
  func small() {
    var live = LiveTokens()
    for i in 0..<20_000 {
      let issued = 1_800_000_000 + Int64(i)
      live.add(issued: issued, expires: issued + 1 + Int64(i * 7_919 % 2_592_000))
      #expect(live.groups.count <= Limits.liveTokenGroups)
    }
    #expect(live.groups.map(\.end) == live.groups.map(\.end).sorted())
  }

  @Test(
    "A token made by a clock that is minutes off is good, by one that is hours off it is refused and says so",
    arguments: [
      (-3_600, "ahead"), (-901, "ahead"), (-900, ""), (-120, ""), (0, ""), (600, ""), (1_199, ""),
      (1_200, "behind"), (7_200, "behind"), (864_000, "behind"),
    ] as [(Int64, String)])
  func clocks(reads seconds: Int64, says word: String) throws {
    var settings = TokenSettings(writer: 1)
    settings.clockAllowanceSeconds = Limits.clusterClockSeconds
    var maker = TokenBench()
    var taker = TokenBench(settings: settings)
    let key = try maker.tenant("acme")
    taker.disk = maker.disk
    taker.restart()
    let token = try maker.jwt(key)
    taker.now.wall = taker.now.wall + .seconds(seconds)
    let asked = taker.send(taker.bearer(token), .authenticate)
    switch try #require(taker.replies[asked]) {
    case .success: #expect(word.isEmpty)
    case .failure(let fault):
      #expect(fault.code == .unauthorized && !word.isEmpty)
      #expect(fault.detail.contains("clock of the node that made it is \(word)"), "\(fault)")
    }
  }

  @Test("What is sent in place of a token is named")
  func mistaken() throws {
    var bench = TokenBench()
    guard case .bearer(let key, _) = try bench.tenant("acme") else { return }
    let invite = try bench.invite(bench.bearer(key), "acme/a/b")
    for (text, word) in [
      ("***REDACTED***", "allow_redacted"), ("'***REDACTED***'", "skytale-sdk==0.3.0"),
      (key, "POST /v1/tokens"), (invite, "/v1/channels/join"), ("abc", "not a token"),
    ] {
      let fault = #expect(throws: Fault.self) {
        try JWT.verify(text, keys: TokenBench.keys, wall: bench.now.wall)
      }
      #expect(fault?.detail.contains(word) == true, "\(text)")
      #expect(fault?.detail.contains("sk_live_") == false)
    }
  }

  @Test("A token for anyone is no credential, and says so")
  func anyone() throws {
    var bench = TokenBench()
    let token = JWT.signForAnyone(
      issuedAt: 1_800_000_000, expiresAt: 1_800_000_300, with: TokenBench.keys)
    #expect(token.split(separator: ".").count == 3)
    let asked = bench.send(bench.bearer(token), .authenticate)
    guard case .failure(let fault)? = bench.replies[asked] else { throw TokenBench.Unexpected() }
    #expect(fault.code == .unauthorized && fault.detail.contains("--auth open"))
  }
}
