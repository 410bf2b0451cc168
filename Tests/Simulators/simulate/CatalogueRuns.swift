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
    for seed in seed..<seed + seeds {
      do {
        try CatalogueRun(seed: seed, plant: plant).check()
      } catch {
        let planted = plant.map { " --plant \($0.rawValue)" } ?? ""
        print("catalogue seed \(seed): \(error)")
        print("replay: swift run -c release simulate catalogue --seed \(seed) --seeds 1\(planted)")
        exit(1)
      }
    }
    print("catalogue: \(seeds) histories, 0 violations")
  }
}
