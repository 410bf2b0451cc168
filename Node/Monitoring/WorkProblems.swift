/// Counts any number of problems, and remembers the greatest of each kind.
public struct WorkProblems: Sendable {
  /// Problems of one kind that a node names; it counts the others.
  private static let mostNamed: Int = 3

  private var greatest: [WorkProblem.Kind: [WorkProblem]] = [:]
  private var counts: [WorkProblem.Kind: Int] = [:]

  public init() {}

  public mutating func add(_ problem: WorkProblem) {
    counts[problem.kind, default: 0] += 1
    var named: [WorkProblem] = greatest[problem.kind] ?? []
    let place: Int = named.count { (problem.weight, $0.text) < ($0.weight, problem.text) }
    guard place < Self.mostNamed else { return }
    named.insert(problem, at: place)
    greatest[problem.kind] = Array(named.prefix(Self.mostNamed))
  }

  public func count(of kind: WorkProblem.Kind) -> Int { counts[kind] ?? 0 }

  /// One problem of bounded length for each kind that occurs, with the advice for the greatest.
  public var summaries: [WorkProblem] {
    WorkProblem.Kind.allCases.compactMap { kind in
      guard let named = greatest[kind], var summary = named.first else { return nil }
      summary.text = named.map(\.text).joined(separator: "; ")
      summary.skills = named.flatMap(\.skills)
      if count(of: kind) > named.count {
        summary.text += "; and \(count(of: kind) - named.count) more"
      }
      return summary
    }
  }
}
