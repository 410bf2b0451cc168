internal import AgentStore
internal import Base
internal import BaseCrypto
internal import MLSCrypto

/// An agent's links to its own cluster and to the peers where it is a guest, and the meaning of `@cluster` in a name.
///
/// A channel of the agent's own cluster may have an `@` in its name. So the ending counts only if it names that cluster or a
/// peer when the channel is created or joined, and the directory records the channels of peers.
final class ClusterLinks: ClusterDirectory {
  let home: RelayLink
  private let store: AgentStore
  private var clusters: Clusters { home.core.clusters }

  init(_ home: RelayLink, _ store: AgentStore) {
    self.home = home
    self.store = store
  }

  // MARK: links

  /// The core's calls find their clusters here, so that a call keeps the core open when the program has dropped its agent.
  func find(_ cluster: String?, _ done: @escaping (Result<any ClusterAccess, AgentError>) -> Void) {
    clusters.find(cluster, done)
  }

  var policySource: (any PolicySource)? { clusters.policySource }

  private func guest(at cluster: String) -> RelayLink {
    RelayLink(clusters.guest(at: cluster), of: home.core)
  }

  /// The link to a cluster; nil or its own name: the agent's own. Throws `not_found`.
  func link(to cluster: String?) async throws(AgentError) -> RelayLink {
    guard let cluster else { return home }
    let found = try await home.loop.ask { [clusters] in clusters.link(to: cluster, $0) }
    return RelayLink(found, of: home.core)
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
  func ownName() throws(AgentError) -> String? { try clusters.ownName() }

  private static func row(_ channel: String) -> String { "/peer/" + channel }

  private func peers() async throws(AgentError) -> PeerList {
    try await home.loop.ask { [clusters] in clusters.peers($0) }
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
      if let known = try clusters.ownName() { known } else {
        try await peers().cluster
      }
    return name.cluster == own ? name.name : nil
  }
}
