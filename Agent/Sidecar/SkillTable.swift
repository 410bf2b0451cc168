internal import Base
internal import P2P
internal import P2PHost
internal import RegistryMessages
internal import TaskMessages

/// Agents by their skills without a registry: each one is a provider of its skills in libp2p's hash table. Strangers keep these
/// records, so an agent counts once it is connected and its own card names the skill. Used on the daemon's loop.
final class SkillTable: @unchecked Sendable {
  private let connector: PeerConnector
  private let cards: CardExchange
  private let table: KadService

  init(_ mode: KadService.Mode, _ connector: PeerConnector, _ cards: CardExchange) {
    self.connector = connector
    self.cards = cards
    table = KadService(connector.host, mode)
  }

  /// AgentAnycast's key of a skill.
  static func key(of skill: String) -> [UInt8] {
    KadKey.hash(of: Array("agentanycast/skill/\(skill)".utf8))
  }

  /// Makes the skills of the own agent known, in place of those before.
  func provide(_ card: AnycastAgentCard) {
    table.provide(Set(card.skills.map { Self.key(of: $0.id) }))
  }

  /// Connects to agents that are said to have the skill. `met` is called when one has shown its card, `ended` once there are no
  /// others to come.
  func meet(_ skill: String, met: @escaping () -> Void, ended: @escaping () -> Void) {
    var seen: Set<PeerID> = [connector.host.id]
    // The search itself, and each agent that it leads to.
    var open = 1
    let leave = {
      open -= 1
      if open == 0 { ended() }
    }
    table.findProviders(of: Self.key(of: skill), count: Limits.anycastTableAgents) {
      [connector, cards] agent in
      guard seen.count <= Limits.anycastTableAgents, seen.insert(agent.id).inserted else { return }
      open += 1
      connector.reach(agent.id, at: agent.addresses) { reason in
        if reason != nil { return leave() }
        cards.ask(agent.id) { card in
          if card != nil { met() }
          leave()
        }
      }
    } ended: {
      leave()
    }
  }

  /// Connects to a peer that is not where it was.
  func locate(_ peer: PeerID) {
    table.findPeer(peer) { [connector] places in
      if !places.isEmpty { connector.reach(peer, at: places) { _ in } }
    }
  }
}

/// One search for agents with a skill, at registries and in the hash table: whoever answers first does not wait long for the
/// other.
final class SkillSearch {
  typealias Registrations = [AnycastSkillRegistration]

  private let near: () -> Registrations
  private let wait: (_ seconds: Int64, _ end: @escaping () -> Void) -> Void
  private var done: ((Registrations?) -> Void)?
  /// The registries' answer; nil until one has answered.
  private var reported: Registrations?
  private var registriesAreHeard = false
  private var tableIsHeard: Bool
  private var isHurried = false

  /// `near`: agents whose cards are here. `done` is called once; with nil when no registry answers, and nobody else is known.
  init(
    hasTable: Bool, near: @escaping () -> Registrations,
    wait: @escaping (_ seconds: Int64, _ end: @escaping () -> Void) -> Void,
    _ done: @escaping (Registrations?) -> Void
  ) {
    self.near = near
    self.wait = wait
    self.done = done
    tableIsHeard = !hasTable
    if hasTable { wait(Limits.anycastTableSeconds) { self.receiveTableEnd() } }
  }

  func receiveRegistries(_ reported: Registrations?) {
    self.reported = reported
    registriesAreHeard = true
    goOn()
  }

  func receiveTableEnd() {
    tableIsHeard = true
    goOn()
  }

  /// An agent has shown its card, or a registry has named some.
  func goOn() {
    guard done != nil, registriesAreHeard else { return }
    let all = (reported ?? []) + near()
    if !tableIsHeard {
      if !all.isEmpty, !isHurried {
        isHurried = true
        wait(Limits.anycastFurtherSeconds) { self.receiveTableEnd() }
      }
      return
    }
    let tell = done
    done = nil
    tell?(reported == nil && all.isEmpty ? nil : all)
  }
}
