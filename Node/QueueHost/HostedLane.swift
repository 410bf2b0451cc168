import ChannelMessages
import DataPlane
import NodeCore
import Ownership
import Queue

/// The part of a `HostedQueue` that only a lane has: it follows the main queue and the ring.
///
/// The lane's log, `tenant//skill/region`, counts as its tenant's stored bytes, and is listed, backed up and erased like a
/// channel. A lane beyond the tenant's share of memory answers `not_found`, and its callers use the main queue. A worker's
/// distance is 100 ms until a round trip to its region has been measured.
///
/// A node of 0.2.0 replicates and lists that log, but cannot load or delete it. A tenant's erasure there stays pending if the
/// log has other replicas, and otherwise finishes without it. After the next upgrade, `posthouse queue delete` erases the lane.
final class HostedLane {
  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private unowned let queue: HostedQueue
  /// The stream to the main queue, while the engine wants one.
  private var follower: LaneFollower?
  /// Set while the ring does not allow this lane.
  private var drain: LaneDrain?
  private var nextDistanceUpdate: Instant = .zero
  private var name: QueueName { queue.record.name }
  private var now: Now { shard.loop.now }

  init(_ queue: HostedQueue, on shard: Shard) {
    self.shard = shard
    self.queue = queue
  }

  var isDraining: Bool { drain != nil }
  var acceptsClients: Bool { drain == nil || queue.engine.facts(at: now).hasCallsOfClients }

  /// Tells the engine which calls the ring and this node allow.
  func followRing() {
    drain = shard.regions.hasLane(name) ? nil : drain ?? LaneDrain(at: now.monotonic)
    let next: LaneIntake = intake
    queue.engine.setIntake(next, at: now)
  }

  private var intake: LaneIntake {
    if isDraining { return .draining }
    if shard.isStopping {
      // If the loan does not finish in time, the calls that are still here are lost.
      let isLent: Bool = shard.far?.routes.map?.followerSlice(of: queue.record.slot).count ?? 0 < 2
      return isLent ? .draining : .diverting
    }
    let isShort: Bool = queue.engine.diskSpace != .enough || queue.engine.memory == .exhausted
    return isShort || shard.ownRegion != name.region ? .diverting : .open
  }

  /// Erases a lane that has drained. Returns whether dead letters keep it instead.
  func finishDrain(at host: QueueHost) -> Bool {
    let facts: QueueFacts = queue.engine.facts(at: now)
    let hasClients: Bool = !queue.clients.isEmpty
    // A caller may read a long result slowly.
    if queue.engine.hasReaders { drain?.noteUse(at: now.monotonic) }
    switch drain?.step(facts, hasClients: hasClients, at: now.monotonic) ?? .serve {
    case .serve: return false
    case .keepDeadLetters:
      for id in queue.clients.keys.sorted() {
        host.loaded.end(id, .noLane(name))
        queue.receive(.detach(id), from: id)
      }
      return true
    case .erase:
      host.erase(queue, .noLane(name))
      return false
    }
  }

  /// Gives the engine the round trips that membership publishes each second. Requests cause this, so an idle lane needs no timer.
  ///
  /// The last two pings of each node count. With the profile `wan`, a lane therefore follows a longer way within about 30 s
  /// among three nodes, and 2 minutes among nine.
  func followDistances() {
    guard now.monotonic >= nextDistanceUpdate else { return }
    nextDistanceUpdate = now.monotonic + .seconds(1)
    queue.engine.updateDistances(by: shard.roundTrip(toRegion:))
  }

  func followMainQueue() {
    let state: FollowState = queue.engine.followState
    if state == .none {
      close()
    } else if let follower {
      follower.report(state)
    } else {
      follower = LaneFollower(of: name, in: state, on: shard) { [unowned self] in receiveMain($0) }
    }
  }

  func close() { follower.take()?.close() }

  private func receiveMain(_ response: QueueResponse) {
    queue.engine.receiveMain(response, at: now)
    queue.mark()
  }
}
