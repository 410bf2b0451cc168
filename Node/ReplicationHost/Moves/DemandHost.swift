import ClusterMessages
import ControlPlane
import DataPlane
package import NodeCore
import Ownership
import PeerRpc
import Queue

/// Moves the owners of slots to their users' region, as `SlotDemand` decides. On the cluster's loop.
///
/// This type only changes the map. `SlotMoves` hands the slots over.
package final class DemandHost: @unchecked Sendable {
  /// Over a saturated link with less than this rate, a hand-over would hold the slot's requests for seconds.
  private static let slowBytesPerSecond: Int = 5_000_000

  private unowned let host: SlotHost
  private unowned let cluster: ClusterHost
  private let period: Interval
  private var demand: SlotDemand
  /// The start of this period, and the nanoseconds that each shard's loop had worked by then.
  private var sample: (time: Instant, worked: [Int64])?
  /// The nodes to which such a link has led in the last minute or two. Loop 0 sets them.
  private let slowPeers: Guarded<[NodeID]> = Guarded([])

  package init(host: SlotHost, period: Interval) {
    self.host = host
    self.period = period
    cluster = host.cluster
    demand = SlotDemand(own: cluster.own)
  }

  /// Before the node listens for others. The node's calls then hold this object.
  package func start() {
    cluster.serve(ClusterService.exchange) { [self] request, owner, reply in
      receiveOffers(request, from: owner)
      reply(.success(ClusterEmpty()))
    }
    cluster.loop.post { [self] in tick() }
  }

  /// Both nodes of an exchange get slots.
  private var acceptsSlots: Bool {
    host.isFit && cluster.settings.replicates && cluster.metadata.outage == nil
      && !host.switchover.declinesSlots && !host.switchover.lacksSpace
      && cluster.node.memory.pressure == .none
      && cluster.standing.value.quietUntil <= Timestamp.monotonic()
  }

  private func isHealthy(_ slot: UInt16) -> Bool {
    let absent: [NodeID] = cluster.standing.value.absentMembers
    return host.isReplicated(slot) && !host.isPinned(slot)
      && !cluster.map.value.followerSlice(of: slot).contains(where: absent.contains)
  }

  private func tick() {
    if cluster.isSealed { return }
    cluster.loop.schedule(after: period) { [self] in tick() }
    guard Set(cluster.map.value.nodes.map(\.region)).count > 1 else { return }
    cluster.node.loops[0].post { [slowPeers, links = cluster.links] in
      slowPeers.value = links.facts.filter {
        (1..<Self.slowBytesPerSecond).contains($0.flow.limitedBytesPerSecond)
      }.map(\.node)
    }
    gather(cluster.plane.shards) { [loop = cluster.loop] shard, end in
      shard.loop.post {
        guard let far = shard.far else { return }
        let counts: RequestCounts = exchange(&far.requests, with: RequestCounts())
        loop.post { end(counts) }
      }
    } then: { [self] (counts: [RequestCounts]) in
      if cluster.isSealed { return }
      demand.endPeriod(counts: counts, load: measureLoad(), in: cluster.map.value)
      guard acceptsSlots, !demand.offers(in: cluster.map.value, isHealthy: isHealthy).isEmpty
      else { return }
      findSlotsWithBrokenWorkers { [self] staying in
        if !cluster.isSealed, acceptsSlots { sendOffers(except: staying) }
      }
    }
  }

  /// A new owner would not know which workers are set aside, and would let them fail further calls.
  private func findSlotsWithBrokenWorkers(_ done: @escaping (Set<UInt16>) -> Void) {
    let regions: RingRegions = cluster.node.regions.value
    gather(cluster.plane.shards) { [loop = cluster.loop] shard, end in
      shard.loop.post {
        var found: [UInt16] = []
        shard.queues.survey { queue in
          guard queue.facts.setAsideWorkers > 0 else { return }
          found.append(regions.id(of: ChannelName(logOf: queue.name)).slot)
        } done: {
          loop.post { [found] in end(found) }
        }
      }
    } then: { (slots: [[UInt16]]) in
      done(Set(slots.joined()))
    }
  }

  /// Returns the thousandths of the time since the last call that the busiest loop has worked.
  private func measureLoad() -> Int {
    let time: Instant = cluster.loop.now.monotonic
    let worked: [Int64] = cluster.plane.shards.map(\.loop.workedNanoseconds)
    guard let last = exchange(&sample, with: (time, worked)), time > last.time else { return 0 }
    let longest: Int64 = zip(worked, last.worked).map { $0 - $1 }.max() ?? 0
    return Int(longest * 1_000 / (time - last.time).nanoseconds)
  }

  /// An offer that is lost or declined is made again after the next period.
  private func sendOffers(except staying: Set<UInt16>) {
    let offers: [NodeID: [SlotDemand.Offer]] = demand.offers(in: cluster.map.value) {
      isHealthy($0) && !staying.contains($0)
    }
    for (follower, offered) in offers.sorted(by: { $0.key < $1.key })
    where !slowPeers.value.contains(follower) {
      let request: ClusterExchangeRequest = ClusterExchangeRequest(
        offers: offered.map { ClusterSlotOffer(slot: UInt32($0.slot), load: UInt32($0.load)) })
      cluster.calls.ask(
        follower, ClusterService.exchange, request,
        timeout: .milliseconds(Limits.clusterCallMilliseconds)
      ) { _ in }
    }
  }

  private func receiveOffers(_ request: ClusterExchangeRequest, from owner: NodeID) {
    guard acceptsSlots, !slowPeers.value.contains(owner) else { return }
    let offers: [SlotDemand.Offer] = request.offers.map {
      SlotDemand.Offer(slot: UInt16(clamping: $0.slot), load: Int($0.load))
    }
    let slots: [UInt16] = demand.accept(
      offers, from: owner, in: cluster.map.value, isHealthy: isHealthy)
    if slots.isEmpty { return }
    cluster.admission.move(.exchange, slots.map { ($0, 0) }, borrower: owner, on: cluster.loop) {
      [self] result in
      guard case .success(let map) = result else { return }
      let arriving: [UInt16] = slots.filter { map.move(of: $0)?.target.owner == cluster.own }
      if arriving.isEmpty { return }
      cluster.node.log.info(
        "slots move here because their users are in this region",
        [
          "slots": .of(arriving.map { "\($0)" }.joined(separator: ",")),
          "from": .of(cluster.roster.name(of: owner)),
        ])
    }
  }
}
