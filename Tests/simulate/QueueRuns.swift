import Glibc
import Queue
import QueueSim

/// `simulate queue` and `simulate lanes`: queues with their callers and workers under a seed.
struct QueueRuns {
  private let world: String
  private var seed: UInt64 = 1
  private var seeds: UInt64 = 500
  private var plant: QueueFault?

  init(_ world: String, _ words: ArraySlice<String>) {
    self.world = world
    var rest = words
    while let name = rest.popFirst() {
      let value = rest.popFirst() ?? ""
      switch name {
      case "--seed": seed = Main.number(value, name)
      case "--seeds": seeds = max(1, Main.number(value, name))
      case "--plant":
        plant = QueueFault(rawValue: value)
        if plant == nil {
          Main.stop("plants: \(QueueFault.allCases.map(\.rawValue).joined(separator: ", "))")
        }
      default: Main.stop("usage: simulate \(world) [--seed N] [--seeds M] [--plant NAME]")
      }
    }
  }

  func run() {
    var calls = 0
    var attempts = 0
    var failovers = 0
    for n in seed..<seed + seeds {
      let outcome =
        world == "lanes"
        ? LaneWorld.run(seed: n, fault: plant) : QueueWorld.run(seed: n, fault: plant)
      if let violation = outcome.violation {
        print("\(world) seed \(n): \(violation)")
        print(
          "replay: swift run -c release simulate \(world) --seed \(n) --seeds 1\(plant.map { " --plant \($0.rawValue)" } ?? "")"
        )
        exit(1)
      }
      calls += outcome.calls
      attempts += outcome.attempts
      failovers += outcome.failovers
    }
    print(
      "\(world), \(seeds) seeds: \(calls) calls, \(attempts) attempts, \(failovers) failovers, 0 violations"
    )
  }
}
