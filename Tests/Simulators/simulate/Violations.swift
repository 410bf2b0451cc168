import Glibc

/// The seeds of a run that have broken a promise. The run goes on after each, so that a known failure hides no other seed.
struct Violations: CustomStringConvertible {
  /// The words that choose the world on the command line.
  private let words: [String]
  private let plant: String?
  private var count = 0

  init(_ words: [String], plant: String?) {
    self.words = words
    self.plant = plant
  }

  var description: String { "\(count) violations" }

  /// Prints the line that ops/dev/simulate reads. A run with a planted bug ends here.
  mutating func report(_ violation: String, seed: UInt64) {
    count += 1
    let planted = plant.map { ["--plant", $0] } ?? []
    let replay = ["simulate"] + words + ["--seed", "\(seed)", "--seeds", "1"] + planted
    print("seed \(seed): \(violation)")
    print("replay: \(replay.joined(separator: " "))")
    if plant != nil { exit(1) }
  }

  func exitIfAny() { if count > 0 { exit(1) } }
}
