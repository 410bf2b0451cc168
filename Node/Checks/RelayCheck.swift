import AdminMessages

extension Check {
  /// Relays of one name take each other's registrations for their own and exchange none.
  static let relays = Check(name: "relays") { health in
    let named = health.reports.filter { !$0.relayID.isEmpty && !$0.nodeID.isEmpty }
    let byID = Dictionary(grouping: named, by: \.relayID)
    let shared = byID.filter { $0.value.count > 1 }.sorted { $0.key < $1.key }
    if shared.isEmpty {
      return named.count < 2
        ? [] : [Finding(check: "relays", grade: .ok, text: "each node has a relay id of its own")]
    }
    return shared.map { id, nodes in
      Finding(
        check: "relays", grade: .warning,
        text:
          "\(nodes.map(\.name).sorted().joined(separator: ", ")) have the same relay id \(id): agents "
          + "registered at one are not found at the others",
        advice: "give each node a node_name (or federation.relay_id) of its own and restart it")
    }
  }
}
