internal import Base
internal import RegistryMessages

internal import class Report.Lock

/// Asks the catalogue and the registry together. Either may be absent: a node of 0.2.0 has no catalogue, and the registry's
/// port is often closed. So once one has found something, the other gets only a moment.
final class SkillFinder: Sendable {
  /// The questions of one `discover`.
  struct Sources: Sendable {
    var ownTenant: @Sendable () async -> String?
    var listed: @Sendable () async throws(AgentError) -> [ListedSkill]
    var registered: @Sendable () async throws(AgentError) -> [AnycastSkillRegistration]
    var exported: @Sendable () async -> [FoundAgent]
  }

  private enum Source: String { case catalogue, registry }
  private struct Outage {
    /// Until then the source gets only `LookupLimits.waitAfterSilence`.
    var silentUntil = ContinuousClock.now
  }

  private let catalogue: SkillCatalogue
  private let exports: PeerExports
  private let links: ClusterLinks
  private let registry: RegistryLink
  /// The sources whose last question has failed.
  private let outages = Lock<[Source: Outage]>([:])

  init(_ context: SkillContext, _ links: ClusterLinks, _ registry: RegistryLink) {
    self.links = links
    self.registry = registry
    exports = PeerExports(links.home.cluster)
    catalogue = SkillCatalogue(
      context.settings, context.trust, context.policies, links.home.core.clusters)
  }

  /// Puts a question to the catalogue. It waits out an outage until its task is cancelled.
  func ask<Value: Sendable>(
    _ question:
      @escaping @Sendable (SkillCatalogue, @escaping ResultCallback<Value>) -> Cancellation
  ) async throws(AgentError) -> Value {
    try await links.home.loop.ask(closed: .agentClosed) { [catalogue] in question(catalogue, $0) }
  }

  /// Fails if no source answers, if the registry refuses the request, or if an outage may be why nothing is found.
  /// The caller enforces `timeout`.
  func discover(
    _ request: AnycastDiscoverBySkillRequest, timeout: Duration,
    ownTenant: @escaping @Sendable () async -> String?
  ) async throws(AgentError) -> [FoundAgent] {
    let skill = request.skillID
    let sources = Sources(
      ownTenant: ownTenant,
      listed: { [self] () async throws(AgentError) in
        try await ask { $0.namesakes(skill, $1) }
      },
      registered: { [registry] () async throws(AgentError) in try await registry.find(request) },
      exported: { [self] in
        let found: [FoundAgent]? = try? await links.home.loop.ask { [exports] done in
          exports.find(skill, within: timeout / 3) { done(.success($0)) }
        }
        return found ?? []
      })
    return try await discover(request, timeout: timeout, from: sources)
  }

  func discover(_ request: AnycastDiscoverBySkillRequest, timeout: Duration, from sources: Sources)
    async throws(AgentError) -> [FoundAgent]
  {
    let tenant = Lock<String?>(nil)
    let answered = Race<Void>()
    let listing = PendingAnswer(answered) { () async throws(AgentError) -> [ListedSkill] in
      let own = await sources.ownTenant()
      tenant.withLock { $0 = own }
      return try await sources.listed()
    }
    let registering = PendingAnswer(answered, sources.registered)
    defer {
      listing.cancel()
      registering.cancel()
    }
    let exported = await sources.exported()
    if exported.isEmpty {
      Task {
        guard case .failure(let ofCatalogue) = await listing.outcome.result(),
          case .failure(let ofRegistry) = await registering.outcome.result()
        else { return }
        answered.end(.failure(ofCatalogue.code == "unimplemented" ? ofRegistry : ofCatalogue))
      }
      try await answered.result(within: nil, "discovering")
    }
    var listed = try await answer(to: listing, of: .catalogue, within: timeout / 4)
    var registered = try await answer(to: registering, of: .registry, within: timeout / 4)
    func merged() -> [FoundAgent] {
      DiscoveryMerge(
        skill: request.skillID, tags: request.tags, ownTenant: tenant.withLock { $0 },
        listed: listed
      )
      .agents(registered: registered ?? [], exported: exported)
    }
    let found = merged()
    guard found.isEmpty else { return found }
    // An agent without a key may use a registry alone, such as one of AgentAnycast, and have no relay.
    let expectsCatalogue = links.home.api.hasKey || registered == nil
    if listed == nil, expectsCatalogue {
      listed = try await lateAnswer(to: listing, of: .catalogue)
    }
    let expectsRegistry = await registry.isExpected || listed == nil
    if registered == nil, expectsRegistry, merged().isEmpty {
      registered = try await lateAnswer(to: registering, of: .registry)
    }
    return merged()
  }

  /// Waits until the task is cancelled. Returns nil if the source is closed to this agent, and throws for an outage.
  private func lateAnswer<Value>(to question: PendingAnswer<Value>, of source: Source)
    async throws(AgentError) -> Value?
  {
    // A closed port fails at once. A request that goes unanswered has the same code, but fails later.
    let promptUntil = ContinuousClock.now + LookupLimits.registryWait
    do throws(AgentError) {
      let value = try await question.value(within: nil, "asking the \(source)")
      outages.withLock { $0[source] = nil }
      return value
    } catch {
      let isClosed =
        switch source {
        case .catalogue: error.code == "unimplemented" || error.kind == .auth
        case .registry: error.kind == .transport && ContinuousClock.now < promptUntil
        }
      guard isClosed, !Task.isCancelled else { throw error }
      return nil
    }
  }

  /// Returns the agents of the registry that have one of these ids. Workers are left to the catalogue.
  func registeredAgents(withIDs ids: [String], tags: [String: String], limit: Int)
    async throws(AgentError) -> [FoundSkill]
  {
    let question = PendingAnswer(nil) { [registry] () async throws(AgentError) -> [FoundSkill] in
      var found: [FoundSkill] = []
      for id in ids where found.count < limit {
        let request = AnycastDiscoverBySkillRequest(skillID: id, tags: tags, federated: true)
        for agent in try await registry.find(request) {
          guard let index = agent.indexOfSkill(id, tags: tags) else { continue }
          let skill = Skill(agent.skills[index])
          if skill.tags[Skill.queueTag] == nil { found.append(FoundSkill(skill, of: agent.peerID)) }
        }
      }
      return Array(found.prefix(limit))
    }
    defer { question.cancel() }
    return try await answer(to: question, of: .registry, within: LookupLimits.registryWait) ?? []
  }

  /// Returns nil if the source fails or is late. The log has one line for each outage.
  private func answer<Value>(
    to question: PendingAnswer<Value>, of source: Source, within limit: Duration
  )
    async throws(AgentError) -> Value?
  {
    let isSilent = outages.withLock { $0[source].map { $0.silentUntil > .now } ?? false }
    let usual = source == .registry ? LookupLimits.registryWait : LookupLimits.catalogueWait
    do throws(AgentError) {
      let value = try await question.value(
        within: min(limit, isSilent ? LookupLimits.waitAfterSilence : usual), "asking the \(source)"
      )
      outages.withLock { $0[source] = nil }
      return value
    } catch {
      if Task.isCancelled || source == .registry && error.kind != .transport { throw error }
      if error == .registryOff || error.code == "unimplemented" { return nil }
      let isNew = outages.withLock { outages in
        var outage = outages[source] ?? Outage()
        if error.code == "timeout", !isSilent {
          outage.silentUntil = .now + LookupLimits.silenceMemory
        }
        return outages.updateValue(outage, forKey: source) == nil
      }
      if isNew { links.home.monitor.warn("the \(source) is left out of searches: \(error)") }
      return nil
    }
  }
}

/// A request that runs while its asker does something else.
private struct PendingAnswer<Value: Sendable>: Sendable {
  let outcome = Race<Value>()
  private let task: Task<Void, Never>

  /// Ends `answered` if the work succeeds.
  init(_ answered: Race<Void>?, _ work: @escaping @Sendable () async throws(AgentError) -> Value) {
    task = Task { [outcome] in
      do throws(AgentError) {
        outcome.end(.success(try await work()))
        answered?.end(.success(()))
      } catch {
        outcome.end(.failure(error))
      }
    }
  }

  /// The request goes on after a timeout.
  func value(within limit: Duration?, _ what: String) async throws(AgentError) -> Value {
    try await within(limit, what) { [outcome] () async throws(AgentError) in
      try await outcome.result().get()
    }
  }

  func cancel() { task.cancel() }
}

extension FoundSkill {
  fileprivate init(_ skill: Skill, of peerID: String) {
    self.init(name: peerID, tenant: "", skill: skill.id)
    self.peerID = peerID
    kind = .agent
    description = skill.description
    tags = skill.tags
  }
}
