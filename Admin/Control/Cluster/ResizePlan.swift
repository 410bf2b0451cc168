internal import AdminMessages
internal import Base

/// Decides the next step towards a cluster of the wanted nodes, from its present state alone: a run may be cut off and repeated.
struct ResizePlan {
  enum Step: Equatable {
    case readmit(String)
    case undrain(String)
    case drain(String)
    case forget(String)
    case lowerIntent
    case wait(String)
    case done
  }

  let wanted: [String]
  /// The other nodes are forgotten once they are empty and have stopped.
  let forgets: Bool
  /// Only nodes that are named by this and a number may be removed; nil: any node.
  var prefix: String?

  func isInScope(_ name: String) -> Bool {
    guard let prefix else { return true }
    let number = name.dropFirst(prefix.count)
    return name.hasPrefix(prefix) && !number.isEmpty && number.allSatisfy(\.isNumber)
  }

  private func isLeaving(_ name: String) -> Bool {
    isInScope(name) && !wanted.contains(name)
  }

  func leavers(in list: AdminListNodesResponse) -> [AdminClusterNode] {
    list.nodes.filter { !$0.forgotten && isLeaving($0.name) }
  }

  func next(_ list: AdminListNodesResponse, _ ring: () throws(Fault) -> AdminRing) throws(Fault)
    -> Step
  {
    let staying = list.nodes.filter { !$0.forgotten && wanted.contains($0.name) }
    let leavers = leavers(in: list)
    for name in wanted where !staying.contains(where: { $0.name == name }) {
      if list.nodes.contains(where: { $0.name == name }) { return .readmit(name) }
      // A mistyped name must not drain the node that was meant.
      if !leavers.isEmpty {
        throw Fault(.notFound, "no node \(name): it must have joined before others are removed")
      }
    }
    if let node = staying.first(where: { $0.ring == "draining" }) { return .undrain(node.name) }
    guard let first = leavers.first else {
      return lowersIntent(of: try ring()) ? .lowerIntent : .done
    }
    if list.metadata?.store == "embedded", let host = leavers.first(where: \.hostsMetadata) {
      throw Fault(.conflict, "\(host.name) hosts the metadata: it cannot be removed")
    }
    // Nodes outside the scope receive slots too, unless another resize is removing them.
    let receivers =
      staying + list.nodes.filter { !$0.forgotten && !isInScope($0.name) && Self.acceptsSlots($0) }
    if let node = receivers.first(where: { !Self.isUp($0) || !$0.held.isEmpty }) {
      return .wait("\(node.name) is to stay, and does not serve")
    }
    if let node = leavers.first(where: Self.acceptsSlots) {
      return .drain(node.name)
    }
    if let obstacle = obstacle(list, try ring(), receivers: receivers.map(\.name)) {
      return .wait(obstacle)
    }
    if !forgets { return .done }
    return Self.isUp(first) ? .wait("\(first.name) is still running") : .forget(first.name)
  }

  /// Whether the wanted nodes are the whole ring, and too few for its intent. A resize by prefix gives up no other region.
  func lowersIntent(of ring: AdminRing) -> Bool {
    let members: [AdminRingNode] = ring.nodes.filter { $0.state != "gone" }
    guard let intent = ring.intent, Set(members.map(\.name)) == Set(wanted),
      prefix == nil || intent.regions.count < 2
    else { return false }
    let takers: [AdminRingNode] = members.filter { $0.weight > 0 }
    return takers.count < intent.replicas
      || !Set(takers.map(\.region)).isSuperset(of: intent.regions)
  }

  /// The reason why the drained nodes are still needed.
  private func obstacle(_ list: AdminListNodesResponse, _ ring: AdminRing, receivers: [String])
    -> String?
  {
    for node in ring.nodes where isLeaving(node.name) && node.copies > 0 {
      return "\(node.name) has \(node.owned) slots and \(node.copies - node.owned) replicas"
    }
    for node in ring.nodes
    where receivers.contains(node.name) && node.copiesWhole < node.copiesWanted {
      return "\(node.copiesWanted - node.copiesWhole) replicas of \(node.name) are out of sync"
    }
    let members = list.metadata?.members ?? []
    let drained = members.filter { isLeaving($0.node) }
    let voters = members.count { receivers.contains($0.node) && $0.state != "learner" }
    // Two nodes keep a third voter until it is forgotten.
    if receivers.count == 2, voters == 2, drained.count == 1 { return nil }
    return drained.first.map { "\($0.node) is a member of etcd" }
  }

  private static func acceptsSlots(_ node: AdminClusterNode) -> Bool {
    ["serving", "joining"].contains(node.ring)
  }

  private static func isUp(_ node: AdminClusterNode) -> Bool {
    ["self", "alive", "suspect"].contains(node.member)
  }
}
