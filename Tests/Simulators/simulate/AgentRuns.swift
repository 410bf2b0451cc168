import AgentSim
import Glibc

/// `simulate agents`: programs on real channel engines and stores around a real node engine, under a seed.
///
/// An acknowledged message is read once and in order, or the program gets an error. No member can prevent its removal.
struct AgentRuns {
  private var seed: UInt64 = 1
  private var seeds: UInt64 = 1_000
  private var plant: String?
  /// A coverage mark. The run ends with the first seed that reaches it, and fails if none does.
  private var goal: String?
  private var traces = false

  init(_ words: ArraySlice<String>) {
    var rest = words
    while let name = rest.popFirst() {
      switch name {
      case "--seed": seed = Main.number(rest.popFirst() ?? "", name)
      case "--seeds": seeds = max(1, Main.number(rest.popFirst() ?? "", name))
      case "--plant": plant = rest.popFirst() ?? ""
      case "--reach": goal = rest.popFirst() ?? ""
      case "--trace": traces = true
      case "--plants":
        print(AgentSchedule.plantNames.joined(separator: "\n"))
        exit(0)
      default:
        Main.stop(
          "usage: simulate agents [--seed N] [--seeds M] [--plant NAME | --plants] [--reach MARK] [--trace]"
        )
      }
    }
    if let plant, !AgentSchedule.plantNames.contains(plant) {
      Main.stop("plants: \(AgentSchedule.plantNames.joined(separator: ", "))")
    }
  }

  func run() {
    var acknowledged = 0
    var faults = 0
    var errors: [String: Int] = [:]
    var violations = Violations(["agents"], plant: plant)
    for n in seed..<seed + seeds {
      let report = AgentSchedule.run(seed: n, plant: plant, trace: traces ? { print($0) } : nil)
      if let violation = report.violation { violations.report(violation, seed: n) }
      if let goal, report.marks.contains(goal) {
        print("agents seed \(n) reaches \(goal)")
        return violations.exitIfAny()
      }
      acknowledged += report.acknowledged
      faults += report.faults
      for code in report.errors.keys { errors[code, default: 0] += 1 }
    }
    if let goal {
      print("agents: none of \(seeds) seeds from \(seed) on reaches the mark \(goal)")
      Main.stop("find another seed: simulate agents --seeds 10000 --reach \(goal)")
    }
    let told = errors.sorted { $0.key < $1.key }.map { "\($0) \($1)" }.joined(separator: ", ")
    print("agents, \(seeds) seeds: \(acknowledged) acknowledged, \(faults) faults, \(violations)")
    print("seeds in which programs got an error: \(told)")
    violations.exitIfAny()
  }
}
