internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLSCrypto

internal import class Report.Lock

/// An agent's links to its own cluster and to the peers where it is a guest, and the meaning of `@cluster` in a name.
///
/// A channel of the agent's own cluster may have an `@` in its name. So the ending counts only if it names that cluster or a
/// peer when the channel is created or joined, and the directory records the channels of peers.
final class ClusterLinks: Sendable {
  private static let ownNameRow = "/cluster"
  /// For questions whose answer the agent can do without.
  static let shortWait = Duration.seconds(2)

  let home: RelayLink
  private let settings: AgentSettings
  private let store: AgentStore
  private let guests = Lock<(links: [String: RelayLink], isClosed: Bool)>(([:], false))
  /// Until then a search does not ask for the skills of peers.
  private let quietUntil = Lock(ContinuousClock.now)
  /// The name of the agent's own cluster, once the token API has said it in this run. Streams then open without that API.
  private let confirmedName = Lock<String?>(nil)

  init(_ home: RelayLink, _ settings: AgentSettings, _ store: AgentStore) {
    self.home = home
    self.settings = settings
    self.store = store
  }

  func close() {
    guests.withLock {
      $0.isClosed = true
      for link in $0.links.values { link.close() }
    }
    home.close()
  }

  // MARK: links

  /// The link sends nothing before its first call.
  private func guest(at cluster: String) -> RelayLink {
    guests.withLock { guests in
      if let known = guests.links[cluster] { return known }
      let signIn = SignIn.exchange(agent: settings.identity) {
        [home, settings] () async throws(AgentError) in
        let made = try await home.api.assertion(for: settings.identity, to: cluster)
        let site = PeerSite(
          urls: made.urls, ca: made.authority.isEmpty ? nil : .pem(made.authority))
        return SignIn.Proof(token: made.token, tenant: made.tenant, site: site)
      }
      let link = RelayLink(guestAt: cluster, signIn, settings, beside: home)
      guests.links[cluster] = link
      if guests.isClosed { link.close() }
      return link
    }
  }

  /// The link to a cluster; nil or its own name: the agent's own. Throws `not_found`.
  func link(to cluster: String?) async throws(AgentError) -> RelayLink {
    guard let cluster, cluster != confirmedName.withLock({ $0 }) else { return home }
    if let known = guests.withLock({ $0.links[cluster] }) { return known }
    return try await peers().isOwn(cluster) ? home : guest(at: cluster)
  }

  /// The link of a channel that is stored, or that `resolve` has returned.
  func link(of channel: String) throws(AgentError) -> RelayLink {
    guard let name = QualifiedName(channel), try store.text(in: Self.row(channel)) != nil else {
      return home
    }
    return guest(at: name.cluster)
  }

  // MARK: names

  /// The name of the agent's own cluster. It is known once a name with a cluster was resolved.
  func ownName() throws(AgentError) -> String? { try store.text(in: Self.ownNameRow) }

  private static func row(_ channel: String) -> String { "/peer/" + channel }

  private func peers() async throws(AgentError) -> PeerList {
    let list = try await home.api.peers()
    confirmedName.withLock { $0 = list.cluster }
    try store.set(Self.ownNameRow, to: list.cluster.isEmpty ? nil : list.cluster)
    return list
  }

  private func isStored(_ channel: String) throws(AgentError) -> Bool {
    try withStore { () throws(Fault) in try store.value(.channel, channel) } != nil
  }

  /// Decides where a channel is, and returns the name under which it is stored.
  func resolve(_ channel: String) async throws(AgentError) -> String {
    guard let name = QualifiedName(channel), ChannelName(name.name) != nil, try !isStored(channel)
    else { return channel }
    let list = try await peers()
    if name.cluster == list.cluster { return name.name }
    if try !isStored(channel) {
      try store.set(Self.row(channel), to: list.peers.contains(name.cluster) ? name.cluster : nil)
    }
    return channel
  }

  /// The stored channel that a name with the agent's own cluster at its end means.
  func storedName(behind channel: String) async throws(AgentError) -> String? {
    guard let name = QualifiedName(channel), try isStored(name.name) else { return nil }
    let own =
      if let known = try store.text(in: Self.ownNameRow) { known } else {
        try await peers().cluster
      }
    return name.cluster == own ? name.name : nil
  }

  // MARK: skills

  /// The peers' skills of this name. A search in the registry does not depend on the token API, so a failure is only logged.
  func exportedSkills(_ skill: String, within timeout: Duration) async -> [FoundAgent] {
    guard home.api.hasKey, QueueName(tenant: "a", skill: skill) != nil,
      quietUntil.withLock({ $0 }) <= .now
    else { return [] }
    do throws(AgentError) {
      let list = try await within(min(Self.shortWait, timeout), "asking the token API") {
        [home] () async throws(AgentError) in
        try await home.api.peers(withSkill: skill)
      }
      if list.peers.isEmpty { quietUntil.withLock { $0 = .now + .seconds(1) } }
      return list.skills.map { found in
        FoundAgent(
          queue: "\(found.skill)@\(found.peer)",
          Skill(skill, description: found.description, tags: found.tags))
      }
    } catch {
      if Task.isCancelled { return [] }
      home.monitor.warn("the skills of peer clusters are left out of searches: \(error)")
      quietUntil.withLock { $0 = .now + .seconds(4) }
      return []
    }
  }
}

/// The answer of `GET /v1/peers`.
struct PeerList: Decodable, Sendable {
  struct Export: Decodable {
    var skill: String
    var peer: String
    var description: String
    var tags: [String: String]
  }
  /// The name of the agent's own cluster; empty: it has none.
  var cluster = ""
  var peers: [String] = []
  var skills: [Export] = []

  /// False for a peer. Throws `not_found` for any other name.
  func isOwn(_ name: String) throws(AgentError) -> Bool {
    if name == cluster || peers.contains(name) { return name == cluster }
    throw AgentError(
      .runtime, "not_found", "\(name) is not a peer of this agent's cluster",
      remedy: "check the name; operators make clusters peers with `posthouse federation add`")
  }
}
