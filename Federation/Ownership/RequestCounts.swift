public import Base
internal import Ring

/// Counts agents' requests by their slot, and by the node that the agent is connected to. Adding one hashes nothing.
public struct RequestCounts: Sendable {
  struct Source {
    let node: NodeID
    var count: Int
  }

  private(set) var sources: SlotTable<[Source]> = SlotTable()

  public init() {}

  public mutating func add(_ count: Int = 1, to slot: UInt16, from node: NodeID) {
    if let place = sources[slot]?.firstIndex(where: { $0.node == node }) {
      sources[slot]?[place].count += count
    } else {
      sources[slot] = (sources[slot] ?? []) + [Source(node: node, count: count)]
    }
  }
}
