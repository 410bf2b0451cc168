import CatalogueSim
import Glibc

/// `simulate catalogue`: the catalogue's records on the registry's gossip.
struct CatalogueRuns {
  private var seed: UInt64 = 1
  private var seeds: UInt64 = 1_000
  private var plant: CataloguePlant?

  init(_ words: ArraySlice<String>) {
    let plants = CataloguePlant.allCases.map(\.rawValue).joined(separator: " ")
    var rest = words
    while let name = rest.popFirst() {
      let value = rest.popFirst() ?? ""
      switch name {
      case "--seed": seed = Main.number(value, name)
      case "--seeds": seeds = Main.number(value, name)
      case "--plant":
        plant = CataloguePlant(rawValue: value)
        if plant == nil { Main.stop("plants: \(plants)") }
      case "--plants":
        print(plants)
        exit(0)
      default:
        Main.stop("usage: simulate catalogue [--seed N] [--seeds M] [--plant NAME] [--plants]")
      }
    }
  }

  func run() {
    var violations = Violations(["catalogue"], plant: plant?.rawValue)
    for seed in seed..<seed + seeds {
      do {
        try CatalogueRun(seed: seed, plant: plant).check()
      } catch {
        violations.report("\(error)", seed: seed)
      }
    }
    print("catalogue: \(seeds) histories, \(violations)")
    violations.exitIfAny()
  }
}
