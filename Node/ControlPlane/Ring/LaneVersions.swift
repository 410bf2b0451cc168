import ClusterMessages
import NodeCore

extension [NodeID: ClusterRelay] {
  /// Whether every node that is not forgotten last ran a version with lanes.
  ///
  /// The version's text decides, as a coordinator of 0.2.0 would drop a new field when it stores a node.
  var allowLanes: Bool {
    values.allSatisfy { relay in
      let numbers = relay.version.split(separator: ".").prefix(2).map { Int($0) ?? 0 }
      return relay.forgotten || !numbers.lexicographicallyPrecedes([0, 3])
    }
  }
}

extension RingKeeper.Draft {
  /// Closes the pools while some node runs a version without lanes, and opens them again afterwards. Moves no slot.
  mutating func followVersions() {
    ledger.allowsLanes = relays.allowLanes
    ledger.updatePools()
  }
}
