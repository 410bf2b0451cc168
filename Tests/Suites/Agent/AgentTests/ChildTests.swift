import AgentTesting
import Testing

@testable import AgentKit

extension SkillScene {
  /// Serves `pay`, which asks before it pays, and `work`, which reserves and then calls `pay` as its child.
  fileprivate func serveDesk() async throws {
    try await serve("pay") { call in
      guard let isApproved = try call.answer(as: Bool.self) else {
        throw try Ask("Pay?", schema: #"{"type":"boolean"}"#)
      }
      return Payload(
        text: "\(isApproved) for \(call.caller.user ?? "-") by \(call.answeredBy ?? "-")")
    }
    let release: AbortHook = { call in
      self.note("\(call.abortCode ?? "") \(call.state?.text ?? "")")
    }
    try await serve(with: { $0.version = "2" }, onAbort: release) { call in
      if call.state == nil { try await call.save(Payload(text: "reserved")) }
      let paid = try await call.call("pay", Payload([]), name: "payment")
      return Payload(text: "\(paid.text), state of \(call.stateVersion)")
    }
  }
}

@Suite("Children, last turns, users and lists in Swift", .timeLimit(.minutes(10)))
struct ChildTests {
  @Test("A child has its parent's user, and its question climbs")
  func climbing() async throws {
    try await SkillScene.run { scene in
      try await scene.serveDesk()
      let job = try await scene.caller.submit("work", Payload([]), user: "ann")
      let question = try #require(try await job.question())
      #expect(question.text == "Pay?")
      try await job.answer(question, with: true, by: "bob")
      #expect(try await job.result().text == "true for ann by bob, state of 2")
      #expect(try await scene.worker.jobs("pay").jobs.map(\.state) == [.succeeded])
      #expect(scene.notes.isEmpty)
    }
  }

  @Test("A parked call that is cancelled cancels its child, and then runs its hook")
  func lastTurn() async throws {
    try await SkillScene.run { scene in
      try await scene.serveDesk()
      let job = try await scene.caller.submit("work", Payload([]))
      _ = try await job.question()
      #expect(try await job.cancel())
      try await scene.until { try await job.status().lastTurn == .done }
      #expect(scene.notes == ["cancelled reserved"])
      #expect(try await scene.worker.jobs("pay").jobs.map(\.state) == [.cancelled])
    }
  }

  @Test("A later attempt finds the child of the same name")
  func laterAttempt() async throws {
    try await SkillScene.run { scene in
      try await scene.serve("pay") { call in
        scene.note("paid")
        return try await call.input()
      }
      try await scene.serve { call in
        let child = try await call.submit("pay", Payload(text: "\(call.attempt)"), name: "payment")
        let paid = try await child.result()
        if call.attempt == 1 { throw Retry(after: .milliseconds(1)) }
        return paid
      }
      #expect(try await scene.call() == "1")
      #expect(scene.notes == ["paid"])
    }
  }

  @Test("Users have keys of their own, and a list selects by user and state, in pages")
  func lists() async throws {
    try await SkillScene.run { scene in
      try await scene.serveDesk()
      for (key, user) in [("a", "ann"), ("a", "bob"), ("b", "ann")] {
        _ = try await scene.caller.submit("pay", Payload([]), key: key, user: user).question()
      }
      #expect(try await scene.caller.handle("pay", key: "a", user: "bob").cancel())
      let first = try await scene.caller.jobs("pay", states: [.asking], limit: 1)
      let second = try await scene.caller.jobs(
        "pay", states: [.asking], limit: 1, pageToken: first.nextPageToken)
      #expect((first.jobs + second.jobs).map(\.handle.key) == ["b", "a"])
      #expect(second.jobs.map(\.status.question?.text) == ["Pay?"])
      #expect(try await scene.caller.jobs("pay", user: "bob").jobs.map(\.state) == [.cancelled])
      #expect(try await scene.worker.jobs("pay").jobs.isEmpty)
      let mistyped = await scene.failure { try await scene.caller.jobs("pay", pageToken: "2") }
      #expect(mistyped?.code == "bad_request")
    }
  }
}
