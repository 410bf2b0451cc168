import CatalogueHost
import ControlPlane
import NodeCore
import Operations
import RegistryHost
import ReplicationHost

extension NodeHost {
  /// The shards' loops are labelled by their numbers, and the others by their jobs.
  func registerLoopMetrics() {
    for loop in loops { registerMetrics(of: loop, as: "\(loop.index)") }
    let others: KeyValuePairs<String, EventLoop?> = [
      "catalogue": catalogue?.loop, "cluster": cluster?.loop, "registry": registryHost?.loop,
      "replication": slots?.leader.loop, "p2p": peerRelay?.loop,
    ]
    // A small node replicates on loop 0.
    for case (let name, let loop?) in others where loop !== loops[0] {
      registerMetrics(of: loop, as: name)
    }
  }

  /// A turn is measured by the clock, so it includes the time for which the system has not run the node. A scrape resets
  /// nothing, so every scraper with an interval of up to a minute sees every spike.
  private func registerMetrics(of loop: EventLoop, as name: String) {
    metrics.gauge(
      "posthouse_loop_longest_turn_seconds", "The event loop's longest turn in the last minute",
      ["loop": name]
    ) {
      Double(loop.turnTimes.longest(at: Timestamp.monotonic()).nanoseconds) / 1e9
    }
    metrics.counter(
      "posthouse_loop_long_turns_total", "The event loop's turns of more than 50 ms", ["loop": name]
    ) {
      Double(loop.turnTimes.longTurns)
    }
  }
}
