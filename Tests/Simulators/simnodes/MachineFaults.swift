import Base
import Glibc
import TestKit
import machine

@testable import NodeCore
@testable import Operations
@testable import Relay

/// Faults of one machine's clock or disk that it does not notice by itself.
final class MachineFaults {
  private unowned let world: World
  private unowned let episodes: Episodes
  /// One clock at a time is wrong, so the others of three or more nodes are a majority.
  private var hasWrongClock = false

  init(_ episodes: Episodes, in world: World) {
    self.episodes = episodes
    self.world = world
  }

  // MARK: clocks

  /// Runs `meanwhile` while the node's clock is minutes, hours or weeks off.
  func withWrongClock(of node: SimulatedNode, _ meanwhile: () -> Void) {
    guard !world.deployment.hasWildClocks, !exchange(&hasWrongClock, with: true) else {
      world.setClock(of: node)
      return meanwhile()
    }
    // A node of a pair that cannot reach the other is like a single node, which must take its clock for right. After 40 days,
    // the other's certificate has expired.
    let minutes: [Int64] = world.isPair ? [3, 480] : [3, 480, 480, 57_600]
    let error = Interval.minutes(world.random.pick(minutes))
    // Two nodes have no majority, and take the earlier clock when they start together.
    let sign: Int64 = world.nodes.count > 2 && world.random.oneIn(3) ? -1 : 1
    world.note("fault", "the clock of \(node.name) is \(sign * error.wholeSeconds) s ahead")
    // With fresh certificates, such a node may be unable to make connections.
    world.calls.allowLapses()
    node.clockError = Interval(nanoseconds: sign * error.nanoseconds)
    world.setClock(of: node)
    meanwhile()
    world.note("fault", "the clock of \(node.name) is right")
    node.clockError = .seconds(0)
    world.setClock(of: node)
    hasWrongClock = false
  }

  /// The owner of the queue boots with a wrong clock: beside running nodes, or as the first after a power cut of all machines.
  func bootWithWrongClock() {
    world.awaitCalm()
    let node = world.owner(of: world.calls.slot)
    let isBlackout = world.deployment.isSynced && !world.isPair && world.random.oneIn(3)
    let others = isBlackout ? world.nodes.filter { $0 !== node } : []
    episodes.announce("\(node.name) boots with a wrong clock, before \(others.map(\.name))")
    if isBlackout { for one in world.nodes { one.powerOff() } } else { node.kill() }
    sleep(episodes.duration(upTo: world.random.pick([100, 3_000])))
    withWrongClock(of: node) {
      node.start()
      sleep(episodes.duration(upTo: 2_000))
      for other in others { other.start() }
      sleep(.seconds(Int64(world.random.within(3...10))))
    }
    world.awaitCalm()
  }

  // MARK: disks

  /// Writes fail for a time. An operator restarts a node that has given its store up.
  func failWrites(
    of node: SimulatedNode, with chosen: Int32? = nil, during: ((Bool) -> Void) -> Void
  ) {
    let error = chosen ?? world.random.pick([ENOSPC, EIO])
    world.calls.allowFullDisks()
    node.failsWrites = true
    defer { node.failsWrites = false }
    during { machine_fail_writes(node.number, $0 ? error : 0) }
    sleep(.milliseconds(500))
    if poll(.seconds(3), { node.host.map { $0.store.writeProblem() == nil } == true }) { return }
    world.note("operator", "restart \(node.name), which has exited or still fails to write")
    world.receiveFailedDisk(of: node)
    node.kill()
    node.start()
  }

  /// A write hangs for less than a failover takes, and then fails. The node takes back all that it has counted for the write.
  func failSlowWrite() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    let node = world.owner(of: channel.slot)
    world.note("fault", "a write of \(node.name) hangs, and fails")
    world.outcome.faults += 1
    let publisher = Publisher(channel, hasProducerID: false, in: world)
    publisher.padding = world.random.pick([0, 60_000, 60_000])
    machine_hang_disk(node.number, true)
    spawn { _ = publisher.publishOnce(at: node, within: .seconds(5)) }
    sleep(.milliseconds(1_100))
    failWrites(of: node, with: ENOSPC) { setFailing in
      setFailing(true)
      machine_hang_disk(node.number, false)
      sleep(episodes.duration(upTo: 20))
      setFailing(false)
    }
    world.awaitCalm()
  }

  /// The disk stores some bytes wrongly. A node that then refuses to start gets an empty directory, as its error says.
  func damageWrites() {
    world.awaitCalm()
    let node = world.owner(of: world.random.pick(world.channels).slot)
    episodes.announce("the disk of \(node.name) damages writes")
    node.hasDamage = true
    world.warnings["repaired"] = "damaged writes"
    machine_damage_writes(node.number, Int32(world.random.within(1...3)))
    sleep(episodes.duration(upTo: 3_000))
    machine_damage_writes(node.number, 0)
    node.kill()
    node.start()
    world.expect("\(node.name) starts, or names the damage") { node.host != nil || node.isRefused }
    if node.isRefused {
      node.kill()
      node.loseDisk()
      node.start()
    }
    world.awaitCalm()
  }
}
