package import NodeCore

/// A node's judgement of itself as the entry node of agents (docs/internals/agents.md, "Faults beyond the node").
package enum EntryFitness: Sendable {
  /// Failures of calls have their cause at other nodes, so agents stay.
  case sound
  /// Agents leave for a node that is not isolated.
  case isolated
  /// Agents judge by their calls.
  case unknown

  /// `nodes`: all nodes of the cluster. This one is among them, and is heard.
  package init(region: String, nodes: [(region: String, isHeard: Bool)]) {
    let heard = nodes.count { $0.isHeard }
    let local = nodes.filter { $0.region == region }
    if region.isEmpty || nodes.allSatisfy({ $0.region == region || $0.region.isEmpty }) {
      self = 2 * heard < nodes.count ? .isolated : .unknown
      return
    }
    // The only node of a region cannot tell its own isolation from its region's. Its agents can: they reach others, or do not.
    let hearsRegion = local.count > 1 && 2 * local.count { $0.isHeard } > local.count
    self = hearsRegion || 2 * heard > nodes.count ? .sound : .isolated
  }
}

extension LinkHost {
  /// The peers that this node does not hear. From any thread.
  package var silentPeers: Set<NodeID> { contact.value.silent }
}
