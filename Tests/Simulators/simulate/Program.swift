import Glibc
import TestKit

/// `simulate --seed N [--seeds M] [--seconds T] [--plant NAME]`: real engines under a seed.
/// `simulate gossip [--check NAME] [--seed N] [--seeds M] [--plant NAME]`: registry and gossip.
/// `simulate catalogue [--seed N] [--seeds M] [--plant NAME]`: the catalogue on that gossip.
/// `simulate tasks [--seed N] [--seeds M] [--plant NAME]`: agents' daemons.
/// `simulate agents [--seed N] [--seeds M] [--plant NAME] [--reach MARK] [--trace]`: agents' channels.
/// `simulate queue [--seed N] [--seeds M] [--plant NAME] [--trace]`: a skill's queue.
/// `simulate lanes [--seed N] [--seeds M] [--plant NAME] [--trace]`: its lanes in three regions.
/// `simulate backlog [--seed N] [--seeds M] [--plant NAME] [--trace]`: a queue with a paged backlog.
/// `simulate questions [--seed N] [--seeds M] [--plant NAME]`: jobs that save states and ask.
/// `simulate chains [--seed N] [--seeds M] [--plant NAME] [--trace]`: users' jobs with children and last turns.
/// `simulate rights [--seed N] [--seeds M] [--plant NAME] [--trace]`: a queue under changing policies.
/// `simulate options`: checks that the simulators know every option of calls and skills.
/// Exit status 1: some seeds have broken a promise. 2: anything else has gone wrong.
@main struct Main {
  static func main() {
    let words = Array(CommandLine.arguments.dropFirst())
    if words.first == "gossip" { return GossipRuns(words.dropFirst()).run() }
    if words.first == "catalogue" { return CatalogueRuns(words.dropFirst()).run() }
    if words.first == "tasks" { return TaskRuns(words.dropFirst()).run() }
    if words.first == "agents" { return AgentRuns(words.dropFirst()).run() }
    if words == ["options"] { return OptionCheck.run() }
    if let world = words.first,
      ["queue", "lanes", "backlog", "questions", "chains", "rights"].contains(world)
    {
      return QueueRuns(world, words.dropFirst()).run()
    }
    engine()
  }

  private static func engine() {
    var seed: UInt64 = 1
    var seeds: UInt64 = 1
    var seconds: Int64 = 20
    var plant: SimPlant?
    var loud = false
    var trace: UInt64 = 0
    var arguments = CommandLine.arguments.dropFirst()
    while let name = arguments.popFirst() {
      func value() -> String { arguments.popFirst() ?? "" }
      switch name {
      case "--seed": seed = number(value(), name)
      case "--seeds": seeds = number(value(), name)
      case "--seconds": seconds = number(value(), name)
      case "--minutes": seconds = number(value(), name) * 60
      case "--verbose": loud = true
      case "--trace": trace = number(value(), name)
      case "--plant":
        let text = value()
        guard let named = SimPlant(rawValue: text) else {
          stop("no plant \(text): \(SimPlant.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        plant = named
      default:
        stop(
          "usage: simulate [--seed N] [--seeds M] [--seconds T | --minutes T] [--plant NAME] [--verbose] [--trace MESSAGE]"
        )
      }
    }
    run(
      seed: seed, seeds: max(seeds, 1), seconds: seconds, plant: plant, loud: loud || seeds == 1,
      trace: trace)
  }

  static func run(
    seed: UInt64, seeds: UInt64, seconds: Int64, plant: SimPlant?, loud: Bool, trace: UInt64
  ) {
    var digest: UInt64 = 0
    var delivered = 0
    var appended = 0
    var crashes = 0
    var violations = Violations(["--seconds", "\(seconds)"], plant: plant?.rawValue)
    for n in seed..<seed + seeds {
      let report = Simulation(seed: n, plant: plant, trace: trace).run(seconds: seconds)
      digest = digest &* 0x0000_0100_0000_01b3 ^ report.digest
      delivered += report.delivered
      appended += report.appended
      crashes += report.crashes
      if loud {
        print(
          "seed \(n) has \(report.appended) appended, \(report.acknowledged) acknowledged,",
          "\(report.delivered) delivered, \(report.crashes) crashes; \(report.summary)")
      }
      if !report.violations.isEmpty {
        violations.report(report.violations.joined(separator: "; "), seed: n)
      }
    }
    print(
      "\(seeds) seeds: \(appended) appended, \(delivered) delivered, \(crashes) crashes, \(violations);",
      "digest \(String(digest, radix: 16))")
    violations.exitIfAny()
  }

  static func number<T: FixedWidthInteger>(_ text: String, _ name: String) -> T {
    guard let n = T(text), n >= 0 else { stop("\(name) wants a number") }
    return n
  }

  static func stop(_ text: String) -> Never {
    print(text)
    exit(2)
  }
}
