internal import AgentKit
internal import Base
internal import Control
internal import Credentials
internal import Report

/// The agent of `posthouse path`. Its state is in memory, and the node deletes its unlisted skill once it has gone.
struct TrialAgent: Sendable {
  /// More than one piece, and more than nginx accepts by default.
  private static let payloadBytes = (1 << 20) + 1
  private static let name = "posthouse-path"

  private let trial: AgentTrial
  private let lastWarning = Lock<String?>(nil)
  private var timeout: Duration { .nanoseconds(trial.timeout.nanoseconds) }

  @Sendable static func run(_ trial: AgentTrial) -> AgentTrial.Steps { Self(trial: trial).run() }

  private func run() -> AgentTrial.Steps {
    let agent: Agent
    do {
      agent = try Agent(blocking(within: timeout) { try await locate() })
    } catch {
      return [("agent", outcome(of: error))]
    }
    defer { _ = try? blocking(within: timeout) { await agent.close() } }
    var steps: AgentTrial.Steps = [
      ("agent", .passed("signs in, and sends gRPC to \(agent.currentRelay)"))
    ]
    let works: [(String, @Sendable (Agent) async throws -> AgentTrial.Outcome)] = [
      ("call", call), ("search", search),
    ]
    for (name, work) in works {
      do {
        steps.append((name, try blocking(within: timeout) { try await work(agent) }))
      } catch let error as AgentError where Self.isMissingFeature(error, in: name) {
        steps.append((name, .skipped(error.description)))
      } catch {
        return steps + [(name, outcome(of: error))]
      }
    }
    return steps
  }

  /// A node of 0.2.0 has no catalogue, and one without an archive has no queues. Neither is a fault of the path.
  static func isMissingFeature(_ error: AgentError, in step: String) -> Bool {
    // A call at the wrong port has this code too.
    error.code == "unimplemented"
      && (step == "search" || ReleasedTexts.reportsArchiveOff(error.text))
  }

  private func locate() async throws -> AgentSettings {
    var settings = AgentSettings(
      relay: "", api: trial.url, identity: Self.name, directory: "", authority: trial.caFile)
    switch trial.access {
    case .apiKey(let key):
      settings.apiKey = key
      settings.skillSecret = Text.hex((0..<32).map { _ in UInt8.random(in: 0 ... .max) })
    case .credential(let credential):
      settings.credential = credential
      settings.identity = credential.terms.agent.replacing("*", with: Self.name)
    }
    settings.isTransient = true
    // From this machine the agent might find a way around the proxy, which other agents do not have.
    settings.nearest = false
    settings.log = { [lastWarning] event in
      if event.level == .warning { lastWarning.withLock { $0 = event.text } }
    }
    settings = try await settings.located()
    settings.registry = AgentSettings.noRegistry
    if let relay = trial.relay { settings.relay = relay }
    return settings
  }

  private func call(_ agent: Agent) async throws -> AgentTrial.Outcome {
    let skill = AgentTrial.skillPrefix + String(UInt64.random(in: 0 ... .max), radix: 16)
    let remedy = "use a credential with --serve '\(AgentTrial.skillPrefix)*'"
    if let served = agent.settings.credential?.certificate.skills,
      !served.contains(where: { $0.matches(skill) })
    {
      return .skipped("the credential may not serve the test's skill: \(remedy)")
    }
    do {
      try await startEcho(skill, agent)
    } catch let error as AgentError where error.code == "forbidden" {
      return .skipped("the key may not serve the test's skill: \(remedy)")
    }
    let request = Payload([UInt8](repeating: 0x70, count: Self.payloadBytes))
    let result = try await agent.call(skill, request, CallOptions(timeout: timeout))
    return result == request
      ? .passed("an encrypted call of 1 MiB reaches a worker, and its result returns")
      : .failed("the result differs from the request")
  }

  /// Returns once the worker can get calls. It ends with the agent.
  private func startEcho(_ skill: String, _ agent: Agent) async throws {
    let (started, report) = AsyncThrowingStream.makeStream(of: Void.self)
    Task {
      var options = ServeOptions()
      options.isListed = false
      options.idleLife = .seconds(1)
      options.drainsOnSigterm = false
      do {
        try await agent.serve(
          skill, options, onServing: { _ in report.finish() }, handler: { try await $0.input() })
        report.finish()
      } catch {
        report.finish(throwing: error)
      }
    }
    for try await _ in started {}
    try Task.checkCancellation()
  }

  private func search(_ agent: Agent) async throws -> AgentTrial.Outcome {
    _ = try await agent.search(limit: 1, timeout: timeout)
    return .passed("the catalogue answers")
  }

  private func outcome(of failure: any Error) -> AgentTrial.Outcome {
    guard let error = failure as? AgentError else { return .failed("\(failure)") }
    if error.kind == .auth { return .refused(error.description) }
    return .failed(error.explained(by: lastWarning.withLock { $0 }).description)
  }
}

extension ReleasedTexts {
  /// A node gives no reason with this refusal.
  fileprivate static func reportsArchiveOff(_ text: String) -> Bool {
    text.firstRange(of: "its archive is off") != nil
  }
}
