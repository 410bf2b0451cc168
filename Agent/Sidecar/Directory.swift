internal import AgentKit
internal import Base
internal import Grpc
internal import Loop
internal import P2P
internal import P2PHost
internal import RegistryMessages
internal import Report
internal import TaskMessages

/// Agents by their skills: those that the registries know, those that the hash table leads to, and those whose cards are here. It
/// makes the own agent known there, and keeps it known. Called on the daemon's loop.
final class Directory: @unchecked Sendable {
  typealias Found = Result<[AnycastSkillRegistration], GrpcError>

  private let registries: [RegistryLink]
  /// The loop of the calls to registries.
  private let callLoop: EventLoop?
  private let connector: PeerConnector
  private let cards: CardExchange
  private let log: Log
  private var registering: Task<Void, Never>?
  /// A registry may list this agent. A daemon that has only asked others has nothing to unregister.
  private var mayBeRegistered = false
  /// nil: the hash table is off.
  private let table: SkillTable?

  init(
    _ settings: SidecarSettings, _ connector: PeerConnector, _ cards: CardExchange, _ log: Log
  ) throws(Fault) {
    self.connector = connector
    self.cards = cards
    self.log = log
    if let mode = settings.tableMode {
      table = connector.host.loop.call { SkillTable(mode, connector, cards) }
    } else {
      table = nil
    }
    if settings.registries.isEmpty {
      registries = []
      callLoop = nil
      return
    }
    let identity = connector.host.identity
    do {
      let loop = try EventLoop.start(index: 0, name: "registry")
      callLoop = loop
      registries = try settings.registries.map { address in
        try RegistryLink(
          [address], ca: nil, peerID: identity.id.description, on: loop
        ) { identity.sign($0) }
      }
    } catch {
      throw Fault(.badSetting, "a registry cannot be called: \(error)")
    }
  }

  // MARK: looking for agents

  /// Asks all registries and the hash table at once. `done` gets an error only when no registry answers, and nobody else is
  /// known.
  func find(
    _ skill: String, tags: [String: String], limit: Int32, _ done: @escaping (Found) -> Void
  ) {
    // Cards and the hash table have no tags.
    let table = tags.isEmpty ? table : nil
    let loop = connector.host.loop
    var reason = ""
    let search = SkillSearch(hasTable: table != nil) { [cards] in
      tags.isEmpty ? cards.agents(with: skill) : []
    } wait: { seconds, end in
      loop.schedule(after: .seconds(seconds), end)
    } _: { [connector] all in
      SidecarMetrics.shared.countRoute(all == nil ? .error : all?.isEmpty == true ? .miss : .hit)
      guard let all else {
        return done(.failure(GrpcError(.unavailable, "no registry answers: \(reason)")))
      }
      let agents = Self.merge(all, limit: limit)
      connector.remember(agents)
      done(.success(agents))
    }
    table?.meet(skill, met: search.goOn, ended: search.receiveTableEnd)
    ask(AnycastDiscoverBySkillRequest(skillID: skill, tags: tags, limit: limit, federated: true)) {
      (reported, why) in
      reason = why
      search.receiveRegistries(reported)
    }
  }

  /// A completion that a task carries, and that only its own loop calls. Swift 6.2 rejects `nonisolated(unsafe)` for this.
  private struct Completion: @unchecked Sendable {
    let call: ([AnycastSkillRegistration]?, String) -> Void
  }

  /// `done` gets what all registries say, or nil and a reason.
  private func ask(
    _ request: AnycastDiscoverBySkillRequest,
    _ done: @escaping ([AnycastSkillRegistration]?, String) -> Void
  ) {
    if registries.isEmpty { return done([], "") }
    let completion = Completion(call: done)
    let loop = connector.host.loop
    Task { [registries] in
      var answers: [[AnycastSkillRegistration]] = []
      var reason = ""
      await withTaskGroup(of: Result<[AnycastSkillRegistration], AgentError>.self) { group in
        for registry in registries {
          group.addTask {
            do throws(AgentError) {
              return .success(try await registry.find(request))
            } catch {
              return .failure(error)
            }
          }
        }
        for await answer in group {
          switch answer {
          case .success(let found): answers.append(found)
          case .failure(let error): reason = "\(error)"
          }
        }
      }
      let all = answers.isEmpty ? nil : Array(answers.joined())
      let why = reason
      loop.post { completion.call(all, why) }
    }
  }

  /// Each agent once; the first word about it counts.
  private static func merge(
    _ found: [AnycastSkillRegistration], limit: Int32
  ) -> [AnycastSkillRegistration] {
    var seen: Set<String> = []
    let all = found.filter { seen.insert($0.peerID).inserted }
    return limit > 0 ? Array(all.prefix(Int(limit))) : all
  }

  /// Looks for a peer that is not where it was, and connects to it: registries know the agents with the skill that its card
  /// names, servers of the hash table those that are connected to them.
  func locate(_ peer: PeerID) {
    table?.locate(peer)
    guard !registries.isEmpty, let skill = cards.card(of: peer)?.skills.first?.id else { return }
    find(skill, tags: [:], limit: 1_000) { [connector] found in
      guard case .success(let agents) = found,
        let places = agents.first(where: { $0.peerID == peer.description })?.places
      else { return }
      connector.reach(peer, at: places) { _ in }
    }
  }

  /// Connects to other agents with a skill. `found` gets those that were reached after a second, and again for each later one.
  func reachWorkers(with skill: String, _ found: @escaping ([PeerID]) -> Void) {
    find(skill, tags: [:], limit: 0) { [connector] agents in
      var reached: [PeerID] = []
      var isGathering = true
      for agent in ((try? agents.get()) ?? []).shuffled().prefix(Limits.taskSearchWorkers) {
        guard let peer = try? PeerID(agent.peerID) else { continue }
        connector.reach(peer, at: agent.places) { reason in
          if reason != nil { return }
          reached.append(peer)
          if !isGathering { found(reached) }
        }
      }
      connector.host.loop.schedule(after: .seconds(1)) {
        isGathering = false
        found(reached)
      }
    }
  }

  // MARK: the own agent

  /// A connection from an address that is gone gets no reset, so calls on it would time out until its keepalive fails.
  func receiveAddressChange() {
    for registry in registries { registry.disconnect() }
  }

  /// Removes what a daemon that was killed has left in the registries, unless an agent registers in time.
  func withdrawStale() {
    mayBeRegistered = true
    connector.host.loop.schedule(after: .seconds(Limits.taskResubscribeSeconds)) { [self] in
      if registering == nil { register(AnycastAgentCard()) }
    }
  }

  /// Makes the skills of the card known in place of those before. A registry that is away hears of them later.
  func register(_ card: AnycastAgentCard) {
    table?.provide(card)
    if !card.skills.isEmpty { mayBeRegistered = true }
    if registries.isEmpty || !mayBeRegistered { return }
    let request = AnycastRegisterSkillsRequest(
      peerID: connector.host.id.description,
      skills: card.skills.map { skill in
        AnycastSkillInfo(skillID: skill.id, description: skill.description)
      }, agentName: card.name, agentDescription: card.description)
    let placed = request.placed(at: connector.host.addresses)
    let before = registering
    before?.cancel()
    registering = Task { [registries, log] in
      await before?.value
      await withTaskGroup(of: Void.self) { group in
        for registry in registries {
          group.addTask { await Self.register(placed, at: registry, log) }
        }
      }
    }
  }

  private static func register(
    _ request: AnycastRegisterSkillsRequest, at registry: RegistryLink, _ log: Log
  ) async {
    var pause = Limits.anycastRedialSeconds.lowerBound
    while !Task.isCancelled {
      do throws(AgentError) {
        if request.skills.isEmpty {
          try await registry.unregister(always: true)
        } else {
          try await registry.register(request)
        }
        return
      } catch {
        log.warn("a registry does not take the agent's skills", ["why": .of("\(error)")])
      }
      try? await Task.sleep(for: .seconds(pause))
      pause = min(pause * 2, Limits.anycastRedialSeconds.upperBound)
    }
  }

  /// Takes the agent out of all registries, as far as they answer in time. Not on a loop.
  func close() {
    guard let callLoop else { return }
    registering?.cancel()
    let done = Handoff<Void>()
    Task { [registries] in
      await withTaskGroup(of: Void.self) { group in
        for registry in registries { group.addTask { try? await registry.unregister() } }
      }
      done.end()
    }
    _ = done.take(timeout: .seconds(Limits.anycastFarewellSeconds))
    callLoop.stop()
  }
}

/// Addresses travel as a tag of the first skill: registries of every kind keep tags, and hand them on. The tag is
/// `posthouse-addresses`, and agents do not see it. A dialled peer must prove its id, so a wrong address only costs time.
extension AnycastSkillRegistration {
  fileprivate static let placeTag = "posthouse-addresses"

  /// Where the agent can be dialled, as it said itself.
  var places: [Multiaddr] {
    let text = skills.lazy.compactMap { $0.tags[Self.placeTag] }.first ?? ""
    return text.split(separator: ",").prefix(Limits.anycastAddresses).compactMap {
      try? Multiaddr(String($0))
    }.withoutNames
  }

  /// The part that agents are told.
  var shown: AnycastDiscoveredAgent {
    var skills = skills
    for index in skills.indices { skills[index].tags[Self.placeTag] = nil }
    return AnycastDiscoveredAgent(
      peerID: peerID, agentName: agentName, agentDescription: agentDescription, skills: skills)
  }
}

extension AnycastRegisterSkillsRequest {
  /// With as many of the addresses as a tag can hold.
  fileprivate func placed(at addresses: [Multiaddr]) -> AnycastRegisterSkillsRequest {
    // Of use to others on the same machine only, if the tag has room for them.
    let near = addresses.filter {
      $0.place.map { Endpoint.tcp(host: $0.host, port: 0).isLocal } ?? false
    }
    var text = ""
    for address in (addresses.filter { !near.contains($0) } + near).map(\.description)
    where text.utf8.count + address.utf8.count < Limits.registryNameBytes {
      text += (text.isEmpty ? "" : ",") + address
    }
    var placed = self
    if !text.isEmpty, !skills.isEmpty {
      placed.skills[0].tags[AnycastSkillRegistration.placeTag] = text
    }
    return placed
  }
}
