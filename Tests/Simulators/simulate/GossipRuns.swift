import Registry
import TestKit

/// `simulate gossip`: every promise of registry and gossip at its full count, or what is asked for.
///
/// Relays converge within nine push-pull rounds at 20 % loss. Merging is commutative, associative and idempotent, and
/// deletions persist.
struct GossipRuns {
  private static let plants: [(name: String, fault: RegistryFaults)] = [
    ("tombstone-dropped", .tombstoneDropped), ("lww-by-wall-clock", .wallClock),
    ("tie-by-arrival", .arrivalOrder),
  ]
  private var checks = GossipCheck.allCases
  private var seed: UInt64 = 1
  private var seeds: UInt64?
  private var plant: String?
  /// Set: one history of so many relays takes the place of the checks.
  private var relays: Int?

  init(_ words: ArraySlice<String>) {
    var rest = words
    while let name = rest.popFirst() {
      let value = rest.popFirst() ?? ""
      switch name {
      case "--check":
        guard let check = GossipCheck(rawValue: value) else {
          Main.stop("checks: \(GossipCheck.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        checks = [check]
      case "--seed": seed = Main.number(value, name)
      case "--seeds": seeds = Main.number(value, name)
      case "--plant": plant = value
      case "--relays": relays = Main.number(value, name) as Int
      default:
        Main.stop(
          "usage: simulate gossip [--check NAME] [--seed N] [--seeds M] [--plant NAME] [--relays N]"
        )
      }
    }
  }

  func run() {
    if let relays { return runScale(relays) }
    var faults: RegistryFaults = []
    if let plant {
      guard let found = GossipRuns.plants.first(where: { $0.name == plant }) else {
        Main.stop("plants: \(GossipRuns.plants.map(\.name).joined(separator: ", "))")
      }
      faults = found.fault
    }
    for violations in checks.map({ run($0, faults: faults) }) { violations.exitIfAny() }
  }

  private func runScale(_ relays: Int) {
    // A discovery returns 1,000 agents, and half of the relays keep theirs.
    guard (2...2_000).contains(relays) else { Main.stop("--relays must be from 2 to 2000") }
    let outcome = GossipCheck.scale(relays: relays, seed: seed)
    var violations = Violations(["gossip", "--relays", "\(relays)"], plant: nil)
    if let violation = outcome.violation { violations.report(violation, seed: seed) }
    print("gossip: \(outcome.figures), \(violations)")
    violations.exitIfAny()
  }

  private func run(_ check: GossipCheck, faults: RegistryFaults) -> Violations {
    var violations = Violations(["gossip", "--check", check.rawValue], plant: plant)
    var rest = seed..<seed + max(1, seeds ?? check.fullCount)
    while !rest.isEmpty {
      let outcome = check.run(seeds: ClosedRange(rest), faults: faults)
      guard let violation = outcome.violation else {
        print("gossip \(check): \(outcome.figures), \(violations)")
        break
      }
      // A figure of all seeds together belongs to none of them.
      if outcome.seed == 0 { Main.stop("gossip \(check): \(violation)") }
      violations.report(violation, seed: outcome.seed)
      rest = outcome.seed + 1..<rest.upperBound
    }
    return violations
  }
}
