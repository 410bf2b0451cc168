import Base
import CallSim
import Ring
import TestKit

/// An episode in which two nodes are stopped gracefully and started again, one after the other. No call may notice.
///
/// A node must exit without slots, those of its pool included. No call fails, no handler restarts, and no short call takes 5
/// s.
struct RollingRestart {
  /// The longest time of a short call, whichever region serves it.
  private static let callLimit: Interval = .seconds(5)
  let regions: [Region]
  let episodes: Episodes
  unowned let world: World

  func run() {
    let calls = RegionCalls(regions: regions, includesKeyed: true, world: world)
    calls.run(during: restartNodes) { call, region, time in
      world.calls.expectUndisturbed(call, by: "a planned stop")
      if call.work == .seconds(0), time > Self.callLimit {
        world.fail("\(call) from \(region) takes \(time) in a rolling restart")
      }
    }
  }

  private func restartNodes() {
    for node in world.nodes.shuffled(using: &world.random).prefix(2) {
      sleep(episodes.duration(upTo: 1_000))
      episodes.announce("stop \(node.name), which hands its slots over")
      node.stop()
      // The node's last change of the map may still be on its way to the others.
      world.expect("\(node.name) has left no slot unserved", within: .seconds(1)) {
        world.newestMap.load(of: node.id).owned == 0
      }
      sleep(episodes.duration(upTo: world.random.pick([1_000, 1_000, 14_000])))
      node.start()
      world.awaitCalm()
    }
  }
}
