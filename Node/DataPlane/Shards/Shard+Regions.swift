package import Engine
package import NodeCore
import Ownership

// A loop gives channels their ids by the bindings of the last map that it has.
extension Shard {
  /// Takes the bindings of a newer map. Loop 0 passes them on to the token engine and to operators' calls.
  func receive(_ next: RingRegions) {
    guard next != regions else { return }
    regions = next
    forgetChannelNames()
    slim.renewChannelIDs()
    guard index == 0 else { return }
    node.regions.value = next
    plane.accounts.receive(next)
  }

  /// Has the lanes take no new calls.
  package func beginStop() {
    isStopping = true
    queues.reviewSurroundings()
  }

  /// Tells the clients of queues whose nearest lane has changed.
  func announceLanes() { sessions.forEach { ($0 as? QueueSession)?.announceLanes() } }

  /// The shortest round trip to any node of a peer's region, so that a region's workers rank alike.
  func roundTrip(to peer: NodeID) -> Interval {
    region(of: peer).map(roundTrip(toRegion:)) ?? .seconds(0)
  }

  package func roundTrip(toRegion region: String) -> Interval {
    guard let far, region != ownRegion else { return .seconds(0) }
    let measured = far.links.roundTrips.value
    let trips = far.routes.map?.nodes.compactMap { $0.region == region ? measured[$0.id] : nil }
    return trips?.min() ?? NodeLimits.unmeasuredRoundTrip
  }

  /// The region that the ring gives a node; nil: the node is not in the ring.
  func region(of node: NodeID) -> String? { far?.routes.map?.nodes.first { $0.id == node }?.region }

  /// Empty: the node is in no cluster.
  package var ownRegion: String {
    far.flatMap { region(of: $0.routes.own) } ?? node.settings.cluster?.region ?? ""
  }

  /// False: the channel's id names a slot that its tenant may not use, so nothing may be stored or read under that id.
  /// A lane's log is admitted so that it can be emptied; `RingRegions.hasLane` decides about its streams.
  @inline(__always) package func admits(_ channel: ChannelRef) -> Bool {
    regions.bindings.isEmpty || regions.admits(channel) || QueueName(log: channel.name)?.lane != nil
  }
}

extension RingRegions {
  fileprivate func admits(_ channel: ChannelRef) -> Bool {
    if channel.family == .skytale { return admits(channel.id.slot, of: channel.tenant) }
    return admits(channel.id.slot, ofComponent: SlimChannel.orgHash(ofText: channel.name))
  }

  /// The id by which grants name a channel; nil: its own. Only a relocated Skytale channel has another.
  package func grantID(ofStored id: ChannelID, named name: String) -> ChannelID? {
    SlotSpace.isPrivate(id.slot) ? ChannelName(name).map(grantID(of:)) : nil
  }
}
