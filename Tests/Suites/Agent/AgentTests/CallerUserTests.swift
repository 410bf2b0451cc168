import AgentTesting
import MLSCrypto
import Testing

@testable import AgentKit
@testable import CallCrypto

@Suite("The user for whom an agent calls", .timeLimit(.minutes(10)))
struct CallerUserTests {
  @Test(
    "Both ends refuse a malformed user",
    arguments: ["a\0b", "a\n", "\u{7f}", "\u{85}", "\u{fffd}", String(repeating: "é", count: 257)])
  func malformed(user: String) throws {
    #expect(throws: AgentError.self) { try CallOptions(user: user).check() }
    let worker = try CallParty(TenantRoot(tenant: "acme"))
    let session = try worker.session(to: worker.serve())
    #expect(throws: CryptoFault.self) { try worker.open(session, user: user) }
  }

  @Test("Each request of a session has its own user, also in a lane", arguments: ["", "eu"])
  func perRequest(lane: String) throws {
    let worker = try CallParty(TenantRoot(tenant: "acme"))
    let config = try worker.serve()
    _ = worker.keyring.receive(config, ofLane: "eu")
    let session = try worker.session(to: config)
    for user in ["ann", nil, String(repeating: "é", count: 256)] {
      let request = try worker.open(session, sealedFor: lane, in: lane, user: user ?? "")
      #expect(request.caller.user == user)
    }
  }

  @Test("No two pairs of a name and a user have one id")
  func ids() {
    func caller(_ name: String, _ user: String?) -> Caller {
      Caller(name: name, tenant: "acme", fingerprint: "f", isVerified: true, user: user)
    }
    #expect(caller("web", nil).id == "acme/web")
    #expect(caller("web", "Zo\u{eb} (a/b#1)%~").id == "acme:Zo%C3%AB%20%28a%2Fb%231%29%25~/web")
    #expect(caller("b/c", "a").id != caller("c", "a/b").id)
    #expect(caller("web", "\u{e9}") != caller("web", "e\u{301}"))
  }

  @Test("A handler gets the user, and its own calls have none")
  func nested() async throws {
    try await SkillScene.run { scene in
      try await scene.serve("inner") { call in Payload(text: call.caller.user ?? "-") }
      try await scene.serve { call in
        let inner = try await scene.worker.call("inner", Payload([]))
        return Payload(text: "\(call.caller.user ?? "-") \(inner.text)")
      }
      #expect(try await scene.call("", CallOptions(user: "ann")) == "ann -")
      #expect(
        await scene.failure { try await scene.call("", CallOptions(user: "")) }?.code
          == "bad_request")
    }
  }
}
