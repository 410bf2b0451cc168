import AgentTesting
import Testing

@testable import AgentKit

private let boolean: String = #"{"type":"boolean"}"#

extension SkillScene {
  /// Serves a skill with one slot and one attempt, which yields a part, asks, and yields what it then knows.
  fileprivate func serveApproval() async throws {
    let limit: (inout ServeOptions) -> Void = { options in
      options.concurrency = 1
      options.attempts = 1
    }
    try await serve(with: limit) { call in
      guard let isApproved = try call.answer(as: Bool.self) else {
        try await call.yield(Payload(text: "draft "))
        throw try Ask(["message": "Send it?"], schema: boolean, state: [7])
      }
      self.note("resumed")
      try await call.yield(
        Payload(text: "\(isApproved) \(call.state(as: [Int].self) ?? []) \(call.attempt)"))
      return nil
    }
  }
}

@Suite("Questions, states, cursors and files in Swift", .timeLimit(.minutes(10)))
struct QuestionTests {
  @Test("A parked call frees its slot, outlasts a misfit, and goes on with the first answer")
  func handle() async throws {
    try await SkillScene.run { scene in
      try await scene.serveApproval()
      let job = try await scene.caller.submit("work", Payload([]))
      let question = try #require(try await job.question())
      #expect(question.text == "Send it?" && question.callID == job.id)
      #expect(try await job.status().question == question)
      #expect(
        try await scene.caller.call("work", "", returning: String.self) { _ in false }
          == "draft false [7] 1")
      for (misfit, code) in [
        ("1", "invalid_request"), ("null", "invalid_request"), ("yes", "bad_request"),
      ] {
        #expect(
          await scene.failure { try await job.answer(question.id, with: JSONText(misfit)) }?.code
            == code)
      }
      #expect(
        await scene.failure { try await job.answer(question.id + "0", with: false) }?.code
          == "question_closed")
      try await scene.caller.handle("work", key: job.key).answer(question.id, with: true)
      #expect(
        await scene.failure { try await job.answer(question, with: false) }?.code
          == "question_closed")
      #expect(try await job.question() == nil)
      #expect(try await job.result().text == "draft true [7] 1")
    }
  }

  @Test("A question fails at once without a callback, and with the error of a callback")
  func unanswered() async throws {
    try await SkillScene.run { scene in
      try await scene.serveApproval()
      #expect(await scene.failure { try await scene.call() }?.handlerError?.type == "Unanswerable")
      let keyed = CallOptions(idempotencyKey: "order")
      let error = await scene.failure {
        try await scene.caller.call("work", Payload([]), keyed) { _ in "yes" }
      }
      #expect(error?.code == "invalid_request")
      #expect(
        try await scene.caller.handle("work", key: "order").result { _ in true }.text
          == "draft true [7] 1")
    }
  }

  @Test("A callback is cancelled when another answer has won")
  func rival() async throws {
    try await SkillScene.run { scene in
      try await scene.serveApproval()
      let job = try await scene.caller.submit("work", Payload([]))
      let result = try await job.result { question in
        try? await job.answer(question, with: true)
        await scene.hang("callback")
        return false
      }
      #expect(result.text == "draft true [7] 1")
      try await scene.wait(for: "callback cancelled")
    }
  }

  @Test(
    "A worker checks the answer of a caller that has skipped the check",
    arguments: ["1", "null", "{"])
  func uncheckedAnswer(json: String) async throws {
    try await SkillScene.run { scene in
      try await scene.serveApproval()
      let job = try await scene.caller.submit("work", Payload([]))
      let question = try #require(try await job.question())
      _ = try await job.begin(
        CallOrder(answering: question.id, json: Array(json.utf8), key: job.key, wait: nil)
      ).next()
      #expect(await scene.failure { try await job.result() }?.code == "invalid_request")
      #expect(scene.notes.isEmpty)
    }
  }

  @Test("A large state reaches the next attempt, and a cursor into the dropped parts restarts")
  func cursors() async throws {
    try await SkillScene.run { scene in
      let state = Payload([UInt8](repeating: 9, count: 16 << 20))
      try await scene.serve { call in
        if call.state == state { return Payload(text: "c") }
        try await call.yield(Payload(text: "a"))
        scene.note(
          await scene.failure { try await call.save(Payload(state.data + [0])) }?.code ?? "")
        try await call.save(state)
        try await call.yield(Payload(text: "b"))
        try await scene.wait(for: "read")
        throw Retry(after: .milliseconds(1))
      }
      let job = try await scene.caller.submit("work", Payload([]))
      var cursor: String?
      func read(_ most: Int) async throws -> [String] {
        var texts: [String] = []
        for try await event in try await job.events(after: cursor).prefix(most) {
          if event == .restart { texts.append("restart") }
          guard case .part(let part, let next) = event else { continue }
          texts.append(part.text)
          cursor = next
        }
        return texts
      }
      #expect(try await read(1) == ["a"])
      #expect(try await read(1) == ["b"])
      scene.note("read")
      #expect(try await job.result().text == "ac")
      #expect(try await read(9) == ["restart", "a", "c"])
      #expect(try await read(9) == [])
      #expect(scene.notes == ["too_large", "read"])
    }
  }

  @Test(
    "A session's concurrent calls stay at one worker, and fail once it is gone",
    arguments: [false, true])
  func session(beginsWithJob: Bool) async throws {
    try await SkillScene.run { scene in
      var settings = scene.relay.settings("second")
      settings.skillSecret = try await scene.worker.skillSecret()
      let second = try Agent(settings)
      var options = ServeOptions()
      options.drainsOnSigterm = false
      try await scene.serve { _ in Payload(text: "first") }
      let serving = Task { [options] in
        try await second.serve("work", options) { _ in Payload(text: "second") }
      }
      defer { serving.cancel() }
      try await scene.until { try await scene.call() == "second" }
      let session = scene.caller.session()
      // A first call that fails leaves the choice to the next one.
      #expect(
        await scene.failure {
          try await session.call("work", Payload([]), CallOptions(attempts: 0))
        } != nil)
      let job = beginsWithJob ? try await session.submit("work", Payload([])) : nil
      let calls = (0..<8).map { _ in
        Task { try await session.call("work", "", returning: String.self) }
      }
      var names: Set<String> = []
      for call in calls { names.insert(try await call.value) }
      if let job {
        names.insert(try await job.result().text)
        #expect(job.worker == session.worker)
      }
      #expect(names.count == 1)
      await (names.contains("first") ? scene.worker : second).drain()
      #expect(
        await scene.failure { try await session.call("work", Payload([])) }?.code == "worker_gone")
      await second.close()
    }
  }

  @Test("A session waits for a first job that has timed out, unless that job was never stored")
  func timedOutFirstJob() async throws {
    try await SkillScene.run { scene in
      try await scene.serve { _ in Payload(text: "later") }
      let session = scene.caller.session()
      let refused = await scene.failure {
        try await session.submit("work", Payload([]), attempts: 0)
      }
      #expect(refused?.code == "bad_request")
      let job = try await scene.caller.submit("work", Payload([]), delay: .seconds(600))
      for key in [job.key, nil] {
        let options = CallOptions(idempotencyKey: key, wait: .seconds(3))
        #expect(
          await scene.failure { try await session.call("work", Payload([]), options) }?.code
            == "timeout")
      }
      #expect(try await job.cancel())
      #expect(try await session.call("work", Payload([])).text == "later")
    }
  }

  @Test("A session follows its first call to another worker only until it has made a second call")
  func movedFirstCall() async throws {
    let pin = WorkerPin(nil)
    guard case .choosing(let watcher) = try await pin.nextTurn(within: .zero) else {
      throw AgentError.closed
    }
    watcher(.worker("a"))
    watcher(.worker("b"))
    _ = try await pin.nextTurn(within: .zero)
    #expect(pin.worker == "b")
    watcher(.worker("c"))
    let error = await #expect(throws: AgentError.self) { _ = try await pin.nextTurn(within: .zero) }
    #expect(error?.code == "worker_gone")
  }

  @Test(
    "Half a payload of an earlier attempt outlasts a question, unless a restart follows",
    arguments: [false, true])
  func halfPayload(restarts: Bool) async throws {
    try await SkillScene.run { scene in
      let line = try await scene.caller.begin("work", CallOrder(CallOptions(), .collect))
      let router = await scene.caller.router
      let form = Payload.Kind.bytes.rawValue
      router.receive(
        .piece(Piece(form: form | Piece.continued, data: [1], isLast: false)), for: line.handle)
      router.receive(
        .question(Question(id: "", callID: "", json: "1", schema: nil)), for: line.handle)
      if restarts { router.receive(.restart, for: line.handle) }
      router.receive(.piece(Piece(form: form, data: [2], isLast: true)), for: line.handle)
      #expect(try await line.collect().data == (restarts ? [2] : [1, 2]))
    }
  }

  @Test("A file has the form of the other SDKs, and is found without a type")
  func files() throws {
    let file = CallFile([0xff, 0xd8, 0xff], name: "a.txt")
    let payload = try Payload(encoding: ["shots": [file]])
    #expect(
      payload.text
        == #"{"shots":[{"data":"/9j/","media_type":"image/jpeg","name":"a.txt","type":"posthouse.file"}]}"#
    )
    #expect(try payload.decode([String: [CallFile]].self) == ["shots": [file]])
    #expect(payload.files == [file])
    #expect(CallFile([], name: "A.CSV").mediaType == "text/csv")
    try Question(id: "", callID: "", json: "1", schema: CallFile.schema).check(answer: file)
    #expect(throws: AgentError.self) {
      try Payload(json: #"{"type":"x","data":""}"#).decode(CallFile.self)
    }
  }
}
