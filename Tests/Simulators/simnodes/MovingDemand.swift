import Base
import CallSim
import Ring
import TestKit

/// An episode in which the users of one slot move to another region, and then alternate between two. The owner follows them,
/// and then comes to rest. No call may notice, unless the seed also has faults.
final class MovingDemand {
  /// A tenth of the usual period keeps the run short, and lets the other agents' requests move slots too.
  static let period: Interval = .seconds(1)
  /// Demand stays in a region for long enough to move a slot that has never moved.
  private static let turn: Interval = .seconds(16)
  /// A far owner answers within this time, so the rate of a publisher does not depend on the owner's region.
  private static let pace: Interval = .milliseconds(500)

  private let regions: [Region]
  private let episodes: Episodes
  private unowned let world: World
  /// The skill's main queue shares its slot with this channel.
  private let channel: ChannelLedger
  /// The region of the busy publishers; nil: they have finished.
  private var source: Region?

  init(regions: [Region], episodes: Episodes, world: World) {
    self.regions = regions
    self.episodes = episodes
    self.world = world
    channel = world.channels[0]
  }

  private var ownerRegion: Region? { world.owner(of: channel.slot).region }

  func run() {
    let hasFaults: Bool = world.random.oneIn(2)
    source = world.random.pick(regions.filter { $0 != ownerRegion })
    let publishers: [() -> Void] = Array(repeating: publish, count: 18)
    RegionCalls(regions: regions, includesKeyed: true, world: world).run {
      together(publishers + [{ self.steer(hasFaults: hasFaults) }])
    } check: { [world] call, _, _ in
      if !hasFaults { world.calls.expectUndisturbed(call, by: "an owner that follows its users") }
    }
  }

  private func publish() {
    let publisher: Publisher = Publisher(channel, in: world)
    while let region = source {
      let entry: SimulatedNode = world.random.pick(region.nodes(in: world))
      let next: Instant = elapsed + Self.pace
      _ = publisher.publishOnce(at: entry, within: .seconds(3))
      if elapsed < next { sleep(next - elapsed) }
    }
  }

  private func steer(hasFaults: Bool) {
    if hasFaults {
      poll(.seconds(30)) { !world.newestMap.movingSlots.isEmpty }
      episodes.overlappingFaults()
      episodes.undoLateDrains()
    }
    world.expect("slot \(channel.slot) follows its users") { ownerRegion == source }
    if !hasFaults { alternate() }
    source = nil
    world.awaitCalm()
    let map: RingMap = world.newestMap
    if (try? map.plan(nodes: map.nodes, version: map.clusterVersion))?.isEmpty != true {
      world.fail("the planner would undo an exchange of slots")
    }
  }

  /// Each node lets the slot go once after a short streak. Without that bound, the slot would move at each of the eight turns.
  private func alternate() {
    guard let first = source else { return }
    let second: Region = world.random.pick(regions.filter { $0 != first })
    let epoch: UInt64 = world.newestMap.epoch(of: channel.slot)
    for turn in 0..<8 {
      source = turn % 2 == 0 ? second : first
      sleep(Self.turn)
    }
    let moves: UInt64 = world.newestMap.epoch(of: channel.slot) - epoch
    if !(1...4).contains(moves) {
      world.fail("slot \(channel.slot) has moved \(moves) times in eight turns")
    }
  }
}
