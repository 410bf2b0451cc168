import Base
import CallSim
import TestKit
import machine

/// An episode in which one region is lost and returns.
///
/// The region is cut off, killed, paused or loses power, for up to 34 s. Without further faults, the other regions' channels
/// and keyed calls answer within 15 s, unless the larger of two regions is lost. Where the nodes run, no local call takes 5
/// s.
final class RegionLoss {
  private enum Kind: CaseIterable { case cut, kill, powerOff, pause }

  /// The time in which the other regions work again, and the longest pause of local calls.
  private static let recoveryLimit = Interval.seconds(15)
  private static let localLimit = Interval.seconds(5)
  private let episodes: Episodes
  private let plan: RegionPlan
  private unowned let world: World
  /// The regions whose calls are held to `localLimit`.
  private var timedRegions = Set(Region.allCases)

  init(_ plan: RegionPlan, episodes: Episodes, in world: World) {
    self.plan = plan
    self.episodes = episodes
    self.world = world
  }

  func run() {
    RegionCalls(regions: plan.regions, world: world).run(during: faults) {
      [self] call, region, time in
      if timedRegions.contains(region), call.work == .seconds(0), time > Self.localLimit {
        world.fail("\(call) within \(region) takes \(time)")
      }
    }
  }

  /// A skill's only worker and its caller are cut off until its main queue has expired. Their lane finishes its call.
  func outlastMainQueue() {
    let lost = world.random.pick(plan.regions.filter(plan.survivesLoss))
    let slots = (0..<World.hashSlotCount).filter { world.owner(of: $0).region != lost }
    SecondTenant(in: world).call(
      CallChoices(), work: .seconds(55), in: world.random.pick(slots), from: lost, to: lost,
      idleSeconds: 2
    ) { call in
      world.expect("the second tenant's call starts") { !call.starts.isEmpty }
      lose(lost, by: .cut, for: .seconds(Int64(world.random.within(40...45))), isAlone: true)
    }
  }

  /// A quarter of the runs have further faults of single nodes, and no time limits.
  private func faults() {
    let lost = world.random.pick(plan.regions)
    let kind = world.random.pick(Kind.allCases + [.cut])
    let time = Interval.milliseconds(
      Int64(world.random.pick([0, 4, 4, 10, 26]) * 1_000 + world.random.below(8_000)))
    let isAlone = !world.random.oneIn(4)
    let loss: () -> Void = { self.lose(lost, by: kind, for: time, isAlone: isAlone) }
    if isAlone, kind == .cut, plan.survivesLoss(of: lost) {
      runJob(queuedIn: lost, during: loss)
    } else {
      loss()
    }
  }

  /// A job that runs in another region finishes in its first attempt.
  private func runJob(queuedIn lost: Region, during loss: () -> Void) {
    let slots: [UInt16] = (0..<World.hashSlotCount).filter { world.owner(of: $0).region == lost }
    let others: [Region] = plan.regions.filter { $0 != lost }
    SecondTenant(in: world).call(
      CallChoices(isKeyed: true), work: .seconds(12), in: world.random.pick(slots),
      from: world.random.pick(others), to: world.random.pick(others)
    ) { job in
      world.expect("the second tenant's job starts") { !job.starts.isEmpty }
      loss()
    }
  }

  private func lose(_ lost: Region, by kind: Kind, for time: Interval, isAlone: Bool) {
    sleep(episodes.duration(upTo: 1_000))
    episodes.announce("\(kind) region \(lost) for \(time)")
    if time > .seconds(8) { world.calls.allowLapses() }
    timedRegions = timedRegions.filter { isAlone && (kind == .cut || $0 != lost) }
    together([
      { self.strike(kind, lost, for: time) },
      { isAlone ? self.expectRecovery(without: lost) : self.episodes.overlappingFaults() },
    ])
    episodes.undoLateDrains()
  }

  private func strike(_ kind: Kind, _ region: Region, for time: Interval) {
    let others = Region.allCases.filter { $0 != region }.flatMap { $0.machines(in: world) }
    let border = region.machines(in: world).flatMap { inside in
      (others + [etcdMachine]).flatMap { [(inside, $0), ($0, inside)] }
    }
    let nodes = kind == .cut ? [] : region.nodes(in: world).filter { !$0.isStruck }
    for isLost in [true, false] {
      if kind == .cut { episodes.cut(border, isLost) }
      for node in nodes {
        node.isStruck = isLost
        switch kind {
        case .pause: machine_pause(node.number, isLost)
        case .powerOff where isLost: node.powerOff(keepingWrites: !world.deployment.isSynced)
        default: isLost ? node.kill() : node.start()
        }
      }
      if isLost { sleep(time) }
    }
  }

  /// Every channel, and the skill's main queue, answer in another region.
  private func expectRecovery(without lost: Region) {
    guard plan.survivesLoss(of: lost) else { return }
    let began = elapsed
    let region = world.random.pick(plan.regions.filter { $0 != lost })
    let entry = world.random.pick(region.nodes(in: world))
    let publishers = world.channels.map { channel in
      { [world] in
        world.expect("slot \(channel.slot) answers without \(lost)", within: Self.recoveryLimit) {
          Publisher(channel, in: world).publishOnce(at: entry, within: Self.recoveryLimit)
        }
      }
    }
    together(publishers + [{ self.world.calls.call(from: region, isKeyed: true) }])
    let wait = elapsed - began
    if wait > Self.recoveryLimit {
      world.fail("\(region) works only \(wait) after the loss of \(lost)")
    }
    world.outcome.longestWaitMilliseconds = wait.nanoseconds / 1_000_000
  }
}
