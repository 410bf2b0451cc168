internal import AdminMessages

/// Compares the registries of several nodes.
struct Convergence {
  /// The furthest position that any node has reached in each origin's changes.
  private var newest: [String: (incarnation: UInt64, sequence: UInt64)] = [:]
  /// The digest of the node that is least behind; among equals, the most common digest.
  private(set) var digest: UInt64?

  init(_ registries: [AdminGossip]) {
    var votes: [UInt64: Int] = [:]
    for registry in registries {
      votes[registry.digest, default: 0] += 1
      // Nodes may evict an origin without records, and then lack nothing.
      for origin in registry.origins where origin.live > 0 || origin.tombstones > 0 {
        let position = (origin.incarnation, origin.sequence)
        if position > newest[origin.relayID] ?? (0, 0) { newest[origin.relayID] = position }
      }
    }
    let ranked = registries.map { (behind($0), -votes[$0.digest, default: 0], $0.digest) }
    digest = ranked.min { $0 < $1 }?.2
  }

  /// Counts the origins whose newest change this registry lacks. Sequences follow the clock, so
  /// their difference is no number of changes.
  func behind(_ registry: AdminGossip) -> Int {
    let current = registry.origins.count { origin in
      guard let best = newest[origin.relayID] else { return false }
      return (origin.incarnation, origin.sequence) >= best
    }
    return newest.count - current
  }
}
