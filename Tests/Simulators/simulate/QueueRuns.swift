import CallSim
import Queue
import QueueSim

/// `simulate queue`, `lanes`, `backlog`, `questions`, `chains` and `rights`: queues with their callers and workers under a seed.
struct QueueRuns {
  /// A run of so many seeds must reach every `PagingMark`.
  private static let seedsForMarks: UInt64 = 12

  private let world: String
  private var seed: UInt64 = 1
  private var seeds: UInt64 = 500
  private var plant: QueueFault?
  private var focus: QueueWorld.Focus?
  private var traces = false

  init(_ world: String, _ words: ArraySlice<String>) {
    self.world = world
    var rest = words
    while let name = rest.popFirst() {
      let value = name == "--trace" ? "" : rest.popFirst() ?? ""
      switch name {
      case "--seed": seed = Main.number(value, name)
      case "--seeds": seeds = max(1, Main.number(value, name))
      case "--trace": traces = true
      case "--plant":
        plant = QueueFault(rawValue: value)
        if plant == nil {
          Main.stop("plants: \(QueueFault.allCases.map(\.rawValue).joined(separator: ", "))")
        }
      case "--focus" where world == "queue":
        focus = QueueWorld.Focus(rawValue: value)
        if focus == nil {
          Main.stop("--focus: \(QueueWorld.Focus.allCases.map(\.rawValue).joined(separator: ", "))")
        }
      default: Main.stop("usage: simulate \(world) [--seed N] [--seeds M] [--plant NAME] [--trace]")
      }
    }
  }

  func run() {
    var calls = 0
    var attempts = 0
    var failovers = 0
    var digest: UInt64 = 0
    var options: Set<String> = []
    var marks: Set<PagingMark> = []
    var excuses = ExcuseCounts()
    var violations = Violations(
      [world] + (focus.map { ["--focus", $0.rawValue] } ?? []), plant: plant?.rawValue)
    let trace: ((String) -> Void)? = traces ? { print($0) } : nil
    for n in seed..<seed + seeds {
      let outcome =
        switch world {
        case "lanes": LaneWorld.run(seed: n, fault: plant, trace: trace)
        case "backlog": BacklogWorld.run(seed: n, fault: plant, trace: trace)
        case "questions": QuestionWorld.run(seed: n, fault: plant)
        case "chains": ChainWorld.run(seed: n, fault: plant, trace: trace)
        case "rights": RightsWorld.run(seed: n, fault: plant, trace: trace)
        default: QueueWorld.run(seed: n, fault: plant, focus: focus, trace: trace)
        }
      if let violation = outcome.violation { violations.report(violation, seed: n) }
      calls += outcome.calls
      attempts += outcome.attempts
      failovers += outcome.failovers
      digest ^= outcome.digest
      options.formUnion(outcome.options)
      marks.formUnion(outcome.marks)
      excuses.add(outcome.excuses)
    }
    for line in excuses.lines { print(line) }
    // Seeds that begin elsewhere could miss a mark or an option by chance.
    if plant == nil, focus == nil, seed == 1, let gap = checkCoverage(options, marks) {
      Main.stop("\(world): \(gap)")
    }
    print(
      "\(world), \(seeds) seeds: \(calls) calls, \(attempts) attempts, \(failovers) failovers, \(violations);",
      "digest \(String(digest, radix: 16))"
    )
    violations.exitIfAny()
  }

  /// A backlog has no options of the SDK, and few calls of `lanes` can be paged. The loads of `questions` are short.
  private func checkCoverage(_ options: Set<String>, _ marks: Set<PagingMark>) -> String? {
    var wanted: [PagingMark] =
      ["lanes", "chains", "rights"].contains(world) ? [.pageOut] : PagingMark.allCases
    if world == "questions" { wanted.removeAll { $0 == .crashDuringLoad } }
    if seeds >= Self.seedsForMarks, let mark = wanted.first(where: { !marks.contains($0) }) {
      return "no seed reaches the mark \(mark.rawValue)"
    }
    return ["backlog", "questions", "chains", "rights"].contains(world)
      ? nil : SimOption.checkAll(areIn: options, seeds: seeds)
  }
}
