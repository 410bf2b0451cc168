import AgentTesting
import FoundationEssentials
import Glibc
import MLSCrypto
import Testing

import class Report.Lock

@testable import AgentChannels
@testable import AgentKit
@testable import CallClient

@Suite("Workers that fail, stall and stop", .timeLimit(.minutes(10)))
struct SkillWorkerTests {
  private struct Flaky: Error {}

  @Test("A policy retries only its errors, which keep their type and data; a pause is not counted")
  func retries() async throws {
    try await SkillScene.run { scene in
      try await scene.serve {
        $0.attempts = 2
        $0.retry = RetryPolicy(initial: .milliseconds(1)) { $0 is Flaky }
      } handler: { call in
        scene.note("\(call.attempt) \(call.isLastAttempt)")
        if try await call.input().text == "data" {
          throw HandlerError("no such id", json: "[1, 2]")
        }
        if call.attempt == 1 { throw Retry(counts: false) }
        throw Flaky()
      }
      let error = await scene.failure {
        try await scene.call("data", CallOptions(idempotencyKey: "k"))
      }
      #expect(error?.handlerError == HandlerError("no such id", json: "[1, 2]"))
      #expect(try await scene.caller.handle("work", key: "k").status().state == .failed)
      #expect(await scene.failure { try await scene.call() }?.handlerError?.type == "Flaky")
      #expect(scene.notes == ["1 false", "1 false", "2 false", "3 true"])
    }
  }

  @Test("The backoff grows to its maximum")
  func backoff() {
    let policy = RetryPolicy(initial: .seconds(1), factor: 3, maximum: .seconds(10)) { _ in true }
    let pauses = [1, 2, 3, 4, .max].map { policy.pauseMilliseconds(after: $0, jitter: 1) }
    #expect(pauses == [1_000, 3_000, 9_000, 10_000, 10_000])
  }

  @Test("Failures pass between this version and 0.2.0 with a clean text")
  func failures() throws {
    let piece = Piece(failure: HandlerError("a b", type: "c d", json: "[1, 2]"))
    #expect(piece.data.drop { $0 != 0x20 }.elementsEqual(" a b".utf8))
    let old = AgentError(
      failure: Array("call_failed a;b".utf8), of: try SkillAddress(checking: "acme/a"))
    #expect(old.handlerError == HandlerError("a;b", type: ""))
  }

  @Test("An attempt that times out holds its slot until its handler has ended")
  func attemptTimeout() async throws {
    try await SkillScene.run { scene in
      try await scene.serve {
        $0.concurrency = 1
        $0.attempts = 2
        $0.attemptTimeout = .milliseconds(50)
        $0.retry = RetryPolicy(initial: .milliseconds(1)) { _ in false }
      } handler: { call in
        await scene.hang("\(call.attempt)")
        try await scene.wait(for: "go")
        return Payload(text: "too late")
      }
      let job = try await scene.caller.submit("work", Payload([]))
      try await scene.wait(for: "1 cancelled")
      #expect(
        await scene.failure { try await job.result(wait: .milliseconds(400)) }?.code == "timeout")
      scene.note("go")
      #expect(
        await scene.failure { try await job.result(wait: .seconds(30)) }?.code == "dead_letter")
      #expect(scene.notes.prefix(4) == ["1", "1 cancelled", "go", "2"])
    }
  }

  @Test("A stalled program loses the call that it has not begun, keeps the other, and recovers")
  func stall() async throws {
    try await SkillScene.run { scene in
      let claims = Lock<[LeaseClaim?]>([])
      let hub = await scene.worker.makeHub { _, event in
        if case .call(let lease, _) = event { claims.withLock { $0.append(.find(lease)) } }
      }
      var options = ServeOptions()
      options.isSupervised = true
      options.attempts = 1
      hub.send([(1, .serve("acme/work", options))])
      let running = Task {
        while (try? await Task.sleep(for: .milliseconds(20))) != nil { hub.noteProgramRuns() }
      }
      defer { running.cancel() }
      let begun = try await scene.caller.submit("work", Payload([]))
      let unbegun = try await scene.caller.submit("work", Payload([]))
      try await scene.until { claims.withLock { $0.count == 2 } }
      let held = claims.withLock { $0 }
      #expect(held[0]?.begin() == true)
      running.cancel()
      try await scene.until { scene.worker.health.map(\.state) == [.stalled] }
      #expect(held[1]?.begin() == false)
      #expect(scene.hasLogged("acme/work is stalled"))
      try await scene.serve { Payload(text: "attempt \($0.attempt)") }
      #expect(try await unbegun.result(wait: .seconds(30)).text == "attempt 1")
      #expect(try await begun.status().state == .running)
      hub.noteProgramRuns()
      try await scene.until { scene.worker.isHealthy }
    }
  }

  @Test("A stop waits for cleanup, then for the hook", arguments: ["close", "drain", "cancel"])
  func stop(way: String) async throws {
    try await SkillScene.run { scene in
      let serving = try await scene.serve {
        $0.onStart = { scene.note("start") }
        $0.onStop = { scene.note("stop") }
      } handler: { _ in
        await scene.hang("run")
        try await Task { try await scene.until { scene.worker.health.isEmpty } }.value
        scene.note("clean")
        return nil
      }
      let job = try await scene.caller.submit("work", Payload([]))
      try await scene.wait(for: "run")
      switch way {
      case "close": await scene.worker.close()
      case "drain": await scene.worker.drain(grace: .milliseconds(1))
      default:
        serving.cancel()
        try await serving.value
      }
      #expect(scene.notes == ["start", "run", "run cancelled", "clean", "stop"])
      if way == "close" { return }
      try await scene.serve { Payload(text: "attempt \($0.attempt)") }
      #expect(try await job.result(wait: .seconds(30)).text == "attempt 2")
    }
  }

  @Test(
    "Of two stops, the shorter grace period holds", arguments: [[300, 90_000], [90_000, 300]])
  func secondStop(milliseconds: [Int]) async throws {
    try await SkillScene.run { scene in
      try await scene.serve { _ in
        // In a handler, `drain` returns at once.
        for grace in milliseconds { await scene.worker.drain(grace: .milliseconds(grace)) }
        await scene.hang("run")
        return nil
      }
      _ = try await scene.caller.submit("work", Payload([]))
      try await scene.wait(for: "run cancelled")
    }
  }

  @Test("A start hook that throws serves nothing, and health follows the relay")
  func health() async throws {
    try await SkillScene.run { scene in
      var options = ServeOptions()
      options.onStart = { throw Flaky() }
      let error = await scene.failure { try await scene.worker.serve("work", options) { _ in nil } }
      #expect(error?.code == "start_failed" && !scene.worker.isHealthy)
      try await scene.serve { _ in nil }
      #expect(scene.worker.isHealthy)
      scene.relay.stop()
      try await scene.until { scene.worker.health.map(\.state) == [.disconnected] }
      try scene.relay.restart()
      try await scene.until { scene.worker.isHealthy }
    }
  }

  @Test("A worker in its start hook is unhealthy, and a drain from a cancelled task ends it")
  func slowStart() async throws {
    try await SkillScene.run { scene in
      try await scene.serve("other", handler: { _ in nil })
      var options = ServeOptions()
      options.onStart = { await scene.hang("start") }
      options.onStop = { scene.note("stop") }
      let serving = Task { [options] in
        try await scene.worker.serve("work", options, handler: { _ in nil })
      }
      try await scene.wait(for: "start")
      #expect(!scene.worker.isHealthy)
      let draining = Task { await scene.worker.drain() }
      draining.cancel()
      await draining.value
      #expect(scene.notes == ["start", "start cancelled", "stop"])
      try await serving.value
    }
  }

  @Test("An agent's cryptography still works while the program exits")
  func exiting() async {
    await #expect(processExitsWith: .success) {
      // Exit handlers run in reverse order, so this one would follow OpenSSL's.
      atexit { _exit((try? ChannelEngine.suite.generateKeyPair()) == nil ? 1 : 0) }
      let directory = FileManager.default.temporaryDirectory.path + "/posthouse-exit-\(getpid())"
      // An agent without channels or calls connects to nothing.
      let nowhere = "http://127.0.0.1:1"
      try await Agent(
        AgentSettings(relay: nowhere, api: nowhere, identity: "a", directory: directory)
      ).close()
      try FileManager.default.removeItem(atPath: directory)
      exit(2)
    }
  }

  @Test("SIGTERM lets the running call finish, unless the program has taken the signal over")
  func sigterm() async {
    await #expect(processExitsWith: .success) {
      try await SkillScene.run { scene in
        signal(SIGTERM, SIG_IGN)
        try await scene.serve(with: { $0.drainsOnSigterm = true }, handler: { _ in nil })
        let found = unsafeBitCast(signal(SIGTERM, SIG_DFL), to: Int.self)
        let ignoring = unsafeBitCast(SIG_IGN, to: Int.self)
        #expect(found == ignoring)
        await scene.worker.drain()
        let serving = try await scene.serve {
          $0.drainsOnSigterm = true
        } handler: { _ in
          kill(getpid(), SIGTERM)
          try await scene.until { scene.worker.health.map(\.state) == [.draining] }
          return Payload(text: "finished")
        }
        let result = try await scene.call()
        #expect(result == "finished")
        try await serving.value
      }
    }
  }
}
