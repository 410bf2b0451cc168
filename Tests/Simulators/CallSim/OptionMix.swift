package import Seeded

/// The subset of the options that one seed uses, as in swarm testing: an option that is always on would hide other options' bugs.
///
/// Each odd seed uses a random half of the options, and the next seed the other half.
package final class OptionMix: CustomStringConvertible {
  package var random: SimRandom
  /// The names of the options that a call or a release has got.
  package private(set) var drawn: Set<String> = []
  private let subset: [SimOption]

  /// An even seed has the options that the seed before it lacks, so that a few seeds have them all.
  package init(seed: UInt64, among options: [SimOption] = SimOption.allCases) {
    var shared = SimRandom(seed: ~((seed &+ 1) / 2))
    subset = options.filter { _ in shared.oneIn(2) == (seed % 2 == 0) }
    random = SimRandom(seed: shared.next() ^ seed)
  }

  package var description: String { subset.map(\.rawValue).joined(separator: " ") }

  func includes(_ option: SimOption) -> Bool { subset.contains(option) }

  /// Whether the next call or release gets the option. An option of the subset is taken at its first chance.
  package func draws(_ option: SimOption, oneIn chance: Int = 1) -> Bool {
    subset.contains(option) && (drawn.insert(option.rawValue).inserted || random.oneIn(chance))
  }
}
