import Base
import Ring
import TestKit
import machine

/// The layout, the links, the processors and the episode that a seed gives a run with `--regions`.
///
/// Most runs have one node in each of three regions. The links are perfect, or carry 2 to 20 Mbit/s with up to 0.5 % loss. A
/// slow processor is charged fixed times for each turn of a thread, socket call, byte and step of a TLS handshake.
///
/// Before and after the episode, every slot into which a name can hash must keep a quorum without any one of three regions,
/// and without the single node of 3+1. A pool's replicas must be in its region.
struct RegionPlan {
  enum Episode {
    case loss, bulk, restart, starvation, slowFollower, binding, idleQueue, demand
  }

  /// The seeds take these in turn, so the first eight have each episode. An odd length pairs them with a seed's other traits.
  private static let episodes: [Episode] = [
    .loss, .bulk, .restart, .starvation, .slowFollower, .binding, .idleQueue, .demand, .loss,
    .slowFollower, .bulk, .binding, .restart,
  ]

  let episode: Episode
  /// The region of each node.
  let layout: [Region]
  /// Each direction between two regions has such a link, or only one for a slow follower. nil: no packet is lost, and
  /// bandwidth has no limit.
  private let link: machine_link?
  /// Each node's thousandths of a core; 0: its work takes no time.
  let processor: Int32

  init(seed: UInt64, _ random: inout SimRandom) {
    episode = Self.episodes[Int((seed &- 1) % UInt64(Self.episodes.count))]
    // The whole ring of a binding would take too long to form on many or slow machines.
    let isSmall = episode == .slowFollower || episode == .binding
    layout = isSmall ? Region.allCases.shuffled(using: &random) : Self.drawLayout(&random)
    let isSlow = episode == .bulk || episode == .slowFollower || random.oneIn(2)
    link = isSlow && episode != .binding ? Self.drawLink(&random) : nil
    let processors: [Int32] = episode == .starvation ? [50, 70, 100] : [0, 0, 300, 1_000]
    processor = episode == .binding ? 0 : random.pick(processors)
  }

  /// Large clusters are rare, as a run's cost grows with the pairs of nodes.
  private static func drawLayout(_ random: inout SimRandom) -> [Region] {
    let sizes: [Int] =
      switch random.below(100) {
      case 0: [3, 3, 3]
      case 1: [2, 2, 2]
      case 2..<6: [3, 1, 1]
      case 6..<10: [2, 1, 1]
      case 10..<22: [2, 2, 1]
      case 22..<36: [3, 1]
      default: [1, 1, 1]
      }
    return zip(Region.allCases.shuffled(using: &random), sizes).flatMap {
      repeatElement($0, count: $1)
    }
  }

  /// Either the bandwidth or the losses keep a connection at a few hundred kB/s.
  private static func drawLink(_ random: inout SimRandom) -> machine_link {
    let megabits: Int64 = random.pick([2, 5, 20, 20])
    return machine_link(
      bytes_per_second: megabits * 1_000_000 / 8,
      queue_nanoseconds: Interval.milliseconds(random.pick([25, 50, 100])).nanoseconds,
      losses_per_million: megabits > 2 ? 5_000 : random.pick([0, 1_000, 5_000]))
  }

  var hasSlowLinks: Bool { link != nil }
  var regions: [Region] { Region.allCases.filter(layout.contains) }

  /// A cluster of two regions is sure to survive only the loss of a region with a single node.
  func survivesLoss(of region: Region) -> Bool {
    regions.count > 2 || layout.count { $0 == region } == 1
  }

  /// Is called before the first node starts, so the regions also join under these conditions.
  func shapeMachines(in world: World) {
    world.note(
      "world",
      "\(episode) in \(layout.map(\.name)), processor \(processor), link \(link.map { "\($0)" } ?? "none")"
    )
    Region.setDistances(in: world)
    for node in world.nodes { machine_set_processor(node.number, processor) }
    guard let link else { return }
    for region in regions {
      for machine in region.machines(in: world) { machine_set_site(machine, region.site) }
      for other in regions where other != region {
        if episode == .slowFollower, [region, other] != Array(layout.prefix(2)) { continue }
        machine_set_link(region.site, other.site, link)
      }
    }
  }

  func runEpisode(with episodes: Episodes, in world: World) {
    checkPlacement(in: world)
    switch episode {
    case .loss: RegionLoss(self, episodes: episodes, in: world).run()
    case .idleQueue: RegionLoss(self, episodes: episodes, in: world).outlastMainQueue()
    case .bulk: BulkTransfer(regions: regions, episodes: episodes, world: world).run()
    case .slowFollower: SlowFollower(regions: layout, episodes: episodes, world: world).run()
    case .binding: TenantBinding(regions: regions, episodes: episodes, world: world).run()
    case .demand: MovingDemand(regions: regions, episodes: episodes, world: world).run()
    case .restart: RollingRestart(regions: regions, episodes: episodes, world: world).run()
    case .starvation: Starvation(plan: self, episodes: episodes, world: world).run()
    }
  }

  /// Every slot that a name can have outlives a region, and each region has a pool of other slots.
  func checkPlacement(in world: World) {
    func places(of slot: UInt16) -> [String] {
      ([world.owner(of: slot)] + world.followers(of: slot)).compactMap(\.region?.name)
    }
    for slot in 0..<World.hashSlotCount {
      let places: [String] = places(of: slot)
      for lost in regions {
        let needed: Int = survivesLoss(of: lost) ? 2 : 1
        if places.count != 3 || places.count(where: { $0 != lost.name }) < needed {
          world.fail("slot \(slot) depends on \(lost): its replicas are in \(places)")
        }
      }
    }
    let pooled: [UInt16: String] = world.newestMap.regions.pooledSlots(among: world.newestMap.nodes)
    if Set(pooled.values) != Set(regions.map(\.name)) { world.fail("a region has no pool") }
    for (slot, region) in pooled where Set(places(of: slot)) != [region] {
      world.fail("slot \(slot) of the pool of \(region) has replicas in \(places(of: slot))")
    }
  }
}
