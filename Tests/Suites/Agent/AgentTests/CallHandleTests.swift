import AgentTesting
import BaseCrypto
import MLSCrypto
import Testing

@testable import AgentKit
@testable import CallClient
@testable import CallCrypto

@Suite("Handles, keys and nested calls", .timeLimit(.minutes(10)))
struct CallHandleTests {
  private let empty = Payload([])

  @Test("A handle shows progress, reads the result and cancels, and never starts a call")
  func handles() async throws {
    try await SkillScene.run { scene in
      try await scene.serve { call in
        scene.note("run")
        try call.report(progress: Payload(json: "0.5"))
        try await scene.wait(for: "go")
        return Payload(text: "done")
      }
      for skill in ["work", "never-served"] {
        let unknown = scene.caller.handle(skill, key: "unknown")
        #expect(try await unknown.status().state == .unknown)
        #expect(try await unknown.cancel() == false)
        #expect(
          await scene.failure { try await unknown.result(wait: .seconds(30)) }?.code == "not_found")
      }
      let job = try await scene.caller.submit("work", empty)
      try await scene.until { try await job.status().progress == Payload(json: "0.5") }
      #expect(await scene.failure { try await job.result(wait: .zero) }?.code == "timeout")
      #expect(try await job.status().state == .running)
      scene.note("go")
      #expect(
        try await scene.caller.handle("acme/work", key: job.key).result(wait: .seconds(30)).text
          == "done")
      #expect(try await job.stream().next()?.text == "done")
      #expect(try await job.status().state == .succeeded)

      let later = try await scene.caller.submit("work", empty, timeout: .zero, delay: .seconds(600))
      #expect(try await later.status().state == .delayed)
      #expect(try await later.cancel())
      #expect(
        await scene.failure { try await later.result(wait: .seconds(30)) }?.code == "cancelled")
      #expect(try await later.status().state == .cancelled)
      #expect(scene.notes == ["run", "go"])
    }
  }

  @Test("A refusal is not a key's result, and a strict key refuses another request")
  func keys() async throws {
    try await SkillScene.run { scene in
      try await scene.serve(with: { $0.requiresVerified = true }, handler: { try await $0.input() })
      let strict = CallOptions(idempotencyKey: "k", strictKey: true)
      #expect(
        await scene.failure { try await scene.call("a", strict) }?.code == "unverified_caller")
      try await scene.worker.trust("caller", tenant: "acme", fingerprint: scene.caller.fingerprint)
      #expect(try await scene.call("a", strict) == "a")
      #expect(try await scene.call("a", strict) == "a")
      #expect(await scene.failure { try await scene.call("b", strict) }?.code == "key_reused")
      #expect(try await scene.call("b", CallOptions(idempotencyKey: "k")) == "a")
    }
  }

  @Test("A group's calls run one at a time, and the handler learns the group or the affinity key")
  func groups() async throws {
    try await SkillScene.run { scene in
      try await scene.serve { call in
        if call.group != nil { try await scene.wait(for: "go") }
        return Payload(text: "\(call.affinity ?? "-") \(call.group ?? "-")")
      }
      try await scene.caller.submit("work", empty, group: "chat")
      let second = try await scene.caller.submit("work", empty, group: "chat")
      #expect(try await scene.call("", CallOptions(affinity: "user")) == "user -")
      #expect(try await second.status().state == .waiting)
      scene.note("go")
      #expect(try await second.result(wait: .seconds(30)).text == "- chat")
      for wrong in [
        CallOptions(affinity: "a", group: "b"), CallOptions(group: ""),
        CallOptions(strictKey: true),
        CallOptions(delay: .seconds(Int64.max)),
      ] {
        #expect(await scene.failure { try await scene.call("", wrong) }?.code == "bad_request")
      }
    }
  }

  @Test("A nested call inherits the deadline and the cancellation, unless it has a key")
  func nested() async throws {
    try await SkillScene.run { scene in
      try await scene.serve("echo", handler: { try await $0.input() })
      try await scene.serve("inner") { call in
        await scene.hang(call.deadline < .now + .seconds(200) ? "bounded" : "own")
        return nil
      }
      try await scene.serve { _ in
        // Swift's own cancellation does not reach these tasks.
        for key in [nil, "k"] {
          let options = CallOptions(timeout: .seconds(900), idempotencyKey: key)
          Task { try? await scene.caller.call("inner", Payload([]), options) }
        }
        await scene.hang("outer")
        let cleanup = Task { try await scene.caller.call("echo", Payload(text: "cleaned up")) }
        scene.note(try await cleanup.value.text)
        return nil
      }
      let job = try await scene.caller.submit("work", empty, timeout: .seconds(100))
      try await scene.wait(for: "bounded")
      try await scene.wait(for: "own")
      try await job.cancel()
      try await scene.wait(for: "bounded cancelled")
      try await scene.wait(for: "cleaned up")
      #expect(try await scene.caller.handle("inner", key: "k").status().state == .running)
    }
  }

  @Test("A cancellation finds a submission that has not left the agent")
  func earlyCancel() async throws {
    try await SkillScene.run { scene in
      let order = CallOrder(CallOptions(timeout: .seconds(30), idempotencyKey: "k"), .submit)
      let line = try await scene.caller.begin("never-served", order)
      try await scene.caller.cancel("never-served", key: "k")
      #expect(await scene.failure { try await line.next() }?.code == "cancelled")
    }
  }

  @Test("A skill that calls itself without a free slot is told so")
  func selfCall() async throws {
    try await SkillScene.run { scene in
      try await scene.serve {
        $0.concurrency = 1
      } handler: { _ in
        Payload(text: await scene.failure { try await scene.call() }?.code ?? "answered")
      }
      #expect(try await scene.call() == "no_free_slot")
    }
  }

  @Test(
    "Submissions to a mistyped skill end with their wait, and are logged although new ones come")
  func neverServed() async throws {
    try await SkillScene.run { scene in
      try await scene.until {
        let error = await scene.failure {
          try await scene.caller.submit("wrok", empty, wait: .milliseconds(200))
        }
        #expect(error?.code == "timeout")
        return scene.hasLogged("first worker of acme/wrok")
      }
    }
  }

  @Test("A request's digest depends on its key, kind and bytes, and not on its pieces")
  func digest() {
    func digest(_ parts: [[UInt8]], form: UInt8 = 1, key: UInt8 = 0) -> UInt64 {
      var digest = RequestDigest(resultKey: [key])
      for part in parts { digest.add(Piece(form: form, data: part, isLast: false)) }
      return digest.value
    }
    let bytes = Random.bytes(200_000)
    #expect(digest([bytes]) == digest([Array(bytes[..<70_001]), [], Array(bytes[70_001...])]))
    let different = [
      digest([bytes]), digest([[~bytes[0]], Array(bytes[1...])]), digest([bytes], form: 2),
      digest([bytes], key: 1), digest([[49], [50]], form: 3), digest([[49, 50]], form: 3),
    ]
    #expect(Set(different).count == different.count)
  }

  @Test("Progress does not open as a result, nor a result as progress")
  func progress() throws {
    var chain = PieceChain(key: .random(16), id: Random.bytes(16))
    let piece = Piece(form: 1, data: [7], isLast: true)
    let report = try chain.seal(progress: piece)
    #expect(chain.open(progress: report) == Payload([7]))
    #expect((try? chain.open(report[...], isLast: true)) == nil)
    let result = try chain.seal(piece)
    #expect(chain.open(progress: result) == nil)
  }

  @Test("An error has its call's id, also if the call was never sent or its result does not decode")
  func callIDs() async throws {
    try await SkillScene.run { scene in
      try await scene.serve { call in
        scene.note(call.id)
        if try await call.input().text == "fail" { throw HandlerError("broken") }
        return Payload(text: "no number")
      }
      let raised = try #require(
        await scene.failure { try await scene.caller.call("work", Payload(text: "fail")) })
      let misfit = await scene.failure {
        try await scene.caller.call("work", "", returning: Int.self)
      }
      #expect([raised.callID, misfit?.callID].compactMap { $0 } == scene.notes)
      #expect(String(reflecting: raised) == "\(raised) (call id: \(scene.notes[0]))")
      let unsent = await scene.failure {
        try await scene.caller.call(
          "never-served", Payload([]), CallOptions(timeout: .milliseconds(1)))
      }
      #expect(unsent?.callID?.count == 32)
    }
  }
}
