import AgentTesting
import Testing

import class Report.Lock

@testable import AgentKit

/// A relay with a worker and a caller, and what handlers and logs have noted. SAFETY: only the test's own task uses `relay`.
final class SkillScene: @unchecked Sendable {
  let relay: LocalRelay
  let worker: Agent
  let caller: Agent
  private let noted = Lock<[String]>([])
  private let logged = Lock<[String]>([])

  private init() throws {
    relay = try LocalRelay()
    let agents = try ["worker", "caller"].map { [relay, logged] name in
      var settings = relay.settings(name)
      settings.log = { event in logged.withLock { $0.append(event.text) } }
      return try Agent(settings)
    }
    worker = agents[0]
    caller = agents[1]
  }

  static func run(_ body: (SkillScene) async throws -> Void) async throws {
    let scene = try SkillScene()
    do { try await body(scene) } catch { Issue.record(error) }
    await scene.worker.close()
    await scene.caller.close()
    scene.relay.end()
  }

  var notes: [String] { noted.withLock { $0 } }
  func note(_ text: String) { noted.withLock { $0.append(text) } }
  func hasLogged(_ text: String) -> Bool { logged.withLock { $0.contains { $0.contains(text) } } }

  /// Returns once the skill is served.
  @discardableResult
  func serve(
    _ skill: String = "work", with change: (inout ServeOptions) -> Void = { _ in },
    onAbort: AbortHook? = nil, handler: @escaping SkillRunner.Handler
  ) async throws -> Task<Void, any Error> {
    var options = ServeOptions()
    options.drainsOnSigterm = false
    change(&options)
    let serving = Race<Void>()
    let task = Task { [options] in
      try await worker.serve(
        skill, options, onServing: { _ in serving.end(.success(())) }, onAbort: onAbort,
        handler: handler)
    }
    try await serving.result(within: .seconds(30), "serving")
    return task
  }

  func until(at place: SourceLocation = #_sourceLocation, _ holds: () async throws -> Bool)
    async throws
  {
    let end = ContinuousClock.now + .seconds(30)
    while try await !holds() {
      try #require(
        ContinuousClock.now < end, "\(notes) \(logged.withLock { $0 })", sourceLocation: place)
      try await Task.sleep(for: .milliseconds(5))
    }
  }

  /// Waits for a note, in a cancelled task too.
  func wait(for text: String, at place: SourceLocation = #_sourceLocation) async throws {
    try await Task { try await until(at: place) { notes.contains(text) } }.value
  }

  /// Notes that a handler runs, then that it is cancelled.
  func hang(_ name: String) async {
    note(name)
    try? await Task.sleep(for: .seconds(600))
    note("\(name) cancelled")
  }

  func call(_ text: String = "", _ options: CallOptions = CallOptions()) async throws -> String {
    try await caller.call("work", Payload(text: text), options).text
  }

  func failure<Value>(_ work: () async throws -> Value) async -> AgentError? {
    do { _ = try await work() } catch { return error as? AgentError }
    return nil
  }
}
