import Engine
import NodeCore
import Ownership

/// The way from one loop to the owner of a queue, at one moment.
struct QueueRoute: Equatable {
  let slot: UInt16
  let target: SlotRoute
  /// The address of the target, if that is another node.
  let endpoint: Endpoint?
  /// The link to that node is down. After a cut, TCP would take about as long again to resume the stream's own connection.
  private var isLinkDown: Bool

  init(to name: QueueName, from shard: Shard) {
    self.init(to: shard.channel(ChannelName(logOf: name)).id.slot, from: shard)
  }

  private init(to slot: UInt16, from shard: Shard) {
    self.slot = slot
    target = shard.far?.routes.route(of: slot, for: .sessions) ?? .here
    let links = shard.far?.links
    endpoint = target.elsewhere.flatMap { links?.endpoints.value[$0] }
    isLinkDown = target.elsewhere.flatMap { links?.contact.value.down.contains($0) } ?? false
  }

  /// Returns whether a stream that took this route must attach again. One that has been answered outlasts the link's return.
  mutating func review(at shard: Shard, isAnswered: Bool) -> Bool {
    let current = QueueRoute(to: slot, from: shard)
    if isAnswered, !current.isLinkDown { isLinkDown = false }
    return current != self
  }

  /// Whether a client of the queue may fare better at another node.
  func isCutOff(at shard: Shard) -> Bool {
    guard let far = shard.far, !shard.isSealed else { return true }
    let owner: NodeID = far.routes.owner(of: slot)
    if owner == .none, far.routes.isWithheld { return true }
    let contact: PeerContact = far.links.contact.value
    let hasDetours: Bool = shard.node.settings.cluster?.detours == true
    guard contact.isCutOff(from: owner, hasDetours: hasDetours) else { return false }
    let regions = Dictionary((far.routes.map?.nodes ?? []).map { ($0.id, $0.region) }) { $1 }
    return !contact.sharesFault(
      withRegion: shard.ownRegion, owner: owner, regions: regions, hasDetours: hasDetours)
  }
}
