import NodeCore

/// Tells lasting differences between copies from unacknowledged tails, which the next owner replaces. A value.
struct ChainDifferences: Sendable {
  /// For each other node and channel, the comparisons in a row that found a difference.
  private var counts: [NodeID: [ChannelID: Int]] = [:]

  /// Notes the differences that a scrub found.
  mutating func receiveFound(_ channels: [ChannelID], on peer: NodeID) {
    for channel in channels where counts[peer]?[channel] == nil {
      if counts[peer, default: [:]].count >= RepairLimits.differences { return }
      counts[peer, default: [:]][channel] = 1
    }
  }

  /// Notes which of a node's `suspects` still differ, and forgets the others.
  mutating func receiveRecheck(_ different: [ChannelID], on peer: NodeID) {
    let left = counts[peer, default: [:]].filter { different.contains($0.key) }
    counts[peer] = left.isEmpty ? nil : left.mapValues { $0 + 1 }
  }

  var suspects: [NodeID: [ChannelID]] { counts.mapValues { $0.keys.sorted() } }

  /// The channels to report, each with the nodes whose chains differ from this node's.
  var confirmed: [ChannelID: [NodeID]] {
    var found: [ChannelID: [NodeID]] = [:]
    for (peer, channels) in counts {
      for (channel, count) in channels where count >= RepairLimits.comparisons {
        found[channel, default: []].append(peer)
      }
    }
    return found
  }
}
