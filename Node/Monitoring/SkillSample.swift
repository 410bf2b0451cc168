/// Sums the figures of any number of skills in bounded memory. The skills that have a label and the heaviest others stay apart,
/// and all further figures go into `rest`. So the sum of all is exact.
public struct SkillSample<Figures: Sendable>: Sendable {
  public private(set) var named: [String: (weight: Int, figures: Figures)] = [:]
  public private(set) var rest: Figures
  private let labelled: Set<String>
  private let size: Int
  private let merge: @Sendable (inout Figures, Figures) -> Void
  /// `size` named skills without a label weigh at least this much.
  private var floor: Int = -1

  /// Up to twice `size` skills without a label are named.
  public init(
    labelled: Set<String>, size: Int, zero: Figures,
    merge: @escaping @Sendable (inout Figures, Figures) -> Void
  ) {
    self.labelled = labelled
    self.size = size
    self.merge = merge
    rest = zero
  }

  /// A skill may come in several parts.
  public mutating func add(_ figures: Figures, weight: Int, of skill: String) {
    if let index = named.index(forKey: skill) {
      named.values[index].weight += weight
      merge(&named.values[index].figures, figures)
    } else if weight > floor || labelled.contains(skill) {
      named[skill] = (weight, figures)
      if named.count > labelled.count + 2 * size { dropLightest() }
    } else {
      merge(&rest, figures)
    }
  }

  private mutating func dropLightest() {
    let others: [(weight: Int, skill: String)] = named.compactMap {
      labelled.contains($0) ? nil : ($1.weight, $0)
    }
    for (weight, skill) in others.sorted(by: <).dropLast(size) {
      floor = weight
      if let dropped = named.removeValue(forKey: skill) { merge(&rest, dropped.figures) }
    }
  }
}
