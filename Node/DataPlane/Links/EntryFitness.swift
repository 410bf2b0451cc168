import Digest
package import NodeCore

/// A node's judgement of itself as the entry node of agents (docs/specification/nodes.md). A failed call does not show an
/// agent whether its own node or the owner of the data is at fault, so the agent asks.
///
/// A node that was removed, or whose directory is in doubt, is isolated. With `cluster.detours = false`, a node that has
/// lost only its link to one owner is still sound, so its agents stay.
package enum EntryFitness: Sendable {
  /// Failures of calls have their cause at other nodes, so agents stay.
  case sound
  /// The node can serve its region's lanes and bound tenants, but lacks the quorum of other data. Agents stay, and use a sound
  /// node for that data.
  case regional
  /// Agents leave for a node that is not isolated.
  case isolated
  /// Agents judge by their calls.
  case unknown

  /// `nodes`: all nodes of the cluster. This one is among them, and is heard.
  package init(region: String, nodes: [(region: String, isHeard: Bool)], hasQuorum: Bool) {
    let heard = nodes.count { $0.isHeard }
    let local = nodes.filter { $0.region == region }
    if region.isEmpty || nodes.allSatisfy({ $0.region == region || $0.region.isEmpty }) {
      self = 2 * heard < nodes.count ? .isolated : .unknown
      return
    }
    let hearsRegion: Bool = 2 * local.count { $0.isHeard } > local.count
    self = hasQuorum ? .sound : hearsRegion ? .regional : .isolated
  }
}

extension RingMap {
  private static let sampledSlots: UInt64 = 64

  /// Whether these nodes have the quorum of a quarter of the unbound slots, by a sample. A count of nodes would not tell: each
  /// of three regions has one replica, whatever its size. Either of two equal regions passes, as it has half of the quorums.
  package func hasQuorum(among heard: Set<NodeID>) -> Bool {
    // Fibonacci hashing spreads the sample over any periodic layout.
    let sample: [UInt16] = (0..<Self.sampledSlots)
      .map { slot(ofHash: $0 &* 0x9E37_79B9_7F4A_7C15) }
      .filter { regions.regionsOfSlots[$0] == nil }
    return 4 * sample.count { hasQuorum(of: $0, among: heard) } >= sample.count
  }

  /// Whether these nodes can commit a write to a channel, a queue's log or a tenant without a failover.
  package func canCommit(toName name: String, among heard: Set<NodeID>) -> Bool {
    let tenant = TenantID(org: name)
    // As the data plane finds the slot. `slot(of:)` differs in a ring with fewer slots.
    let slot: UInt16 =
      ChannelName(stored: name).map(regions.id(of:))?.slot
      ?? regions.accountSlot(of: tenant, hashed: SlotSpace.slot(of: tenant.value))
    return heard.contains(owner(of: slot)) && hasQuorum(of: slot, among: heard)
  }

  private func hasQuorum(of slot: UInt16, among heard: Set<NodeID>) -> Bool {
    let followers: ArraySlice<NodeID> = followerSlice(of: slot)
    // An owner with one follower acknowledges alone.
    if followers.count < 2 { return heard.contains(owner(of: slot)) }
    let votes: Int =
      followers.count(where: heard.contains) + (heard.contains(owner(of: slot)) ? 1 : 0)
    return 2 * votes > 1 + followers.count
  }
}

extension LinkHost {
  /// The peers that this node does not hear. From any thread.
  package var silentPeers: Set<NodeID> { contact.value.silent }
}
