import Base
import ClusterMessages
import Loop
import Report
import Settings

// Gives calls, copies, links and etcd's tunnel the way that `Detours` has found to each node.
extension ClusterHost {
  /// Before the node listens for others. `index`: of the detours' loop.
  func prepareDetours(index: Int) throws(SocketError) {
    calls.serve(Detours.ping) { _, _, reply in reply(.success([])) }
    guard settings.detours else { return }
    let patience = Interval.milliseconds(
      settings.profile == .wan ? Limits.detourWanMilliseconds : Limits.detourMilliseconds)
    detours = try Detours(tls: tls, patience: patience, index: index) { [unowned self] change in
      loop.post { [self] in apply(change) }
    }
  }

  /// The address at which connections to a node begin.
  func dialAddress(of id: NodeID) -> HostPort? { detoured[id]?.address ?? linked[id] }

  func tellDetours() {
    detours?.receive(
      peers: linked, near: Set(relays.filter { $0.value.region == settings.region }.keys))
  }

  private func apply(_ change: Detours.Change) {
    guard !isSealed else { return }
    let (id, address, works) = (change.peer, change.detour?.address, change.oldWayWorks)
    detoured[id] = change.detour
    let name = relays[id]?.name ?? "\(id)"
    if let helper = change.detour?.helper {
      node.log.warn(
        "a node is reached through another",
        ["peer": .of(name), "through": .of(relays[helper]?.name ?? "\(helper)")])
    } else {
      node.log.info("a detour has ended", ["peer": .of(name)])
    }
    calls.setDetour(id, address, oldWayWorks: works)
    slots?.updateCalls { $0.setDetour(id, address, oldWayWorks: works) }
    if !proof.isAside { linkPeers() }
    etcd.apply()
    refreshStanding()
  }
}
