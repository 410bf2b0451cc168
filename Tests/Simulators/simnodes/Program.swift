import Base
import CallSim
import FoundationEssentials
import Glibc
import machine

/// `simnodes [--seed N] [--seeds M] [--jobs J] [--plant NAME] [--restores | --regions | --reach MARK] [--verbose]`:
/// whole nodes on simulated machines, a process for each seed. Exit status 1: some seeds have broken a promise.
/// 2: anything else has gone wrong.
/// `simnodes --plants` lists the planted bugs, and `simnodes --marks` the coverage marks.
@main struct Program {
  var first: UInt64 = 1
  var count: UInt64 = 1
  var jobs = 1
  var plant: Plant?
  var scenario = Scenario.mixed
  var goal: Mark?
  var isVerbose = false

  static func main() throws {
    machine_make_repeatable(CommandLine.unsafeArgv)
    var program = Program()
    var words = CommandLine.arguments.dropFirst()
    while let name = words.popFirst() {
      func value<T>(_ read: (String) -> T?) -> T {
        guard let found = words.popFirst().flatMap(read) else {
          usage("\(name) wants another value")
        }
        return found
      }
      switch name {
      case "--seed": program.first = value { UInt32($0).map(UInt64.init) }
      case "--seeds": program.count = max(1, value { UInt32($0).map(UInt64.init) })
      case "--jobs": program.jobs = max(1, value { Int($0) })
      case "--plant": program.plant = value { Plant(rawValue: $0) }
      case "--restores": program.scenario = .restores
      case "--regions": program.scenario = .regions
      case "--reach": program.goal = value { Mark(rawValue: $0) }
      case "--marks": return print(Mark.allCases.map(\.rawValue).joined(separator: "\n"))
      case "--verbose": program.isVerbose = true
      case "--plants": return print(Plant.allCases.map(\.rawValue).joined(separator: "\n"))
      default: usage("unknown option \(name)")
      }
    }
    if program.goal != nil, program.scenario != .mixed { usage("--reach has its own scenario") }
    exit(try program.run())
  }

  private static func usage(_ problem: String) -> Never {
    print(problem)
    print(
      "usage: simnodes [--seed N] [--seeds M] [--jobs J] [--plant NAME]",
      "[--restores | --regions | --reach MARK] [--verbose] | --plants | --marks"
    )
    exit(2)
  }

  /// Runs all seeds, or those up to the first that finds a planted bug. Returns the exit status.
  private func run() throws -> Int32 {
    let scratch = FileManager.default.temporaryDirectory.path + "/simnodes-\(getpid())"
    try FileManager.default.createDirectory(atPath: scratch, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: scratch) }
    // Nodes send their paths to each other, so the folder needs a name that is the same in every run.
    guard chdir(scratch) == 0 else { fatalError("simnodes cannot enter \(scratch)") }
    let home = "/proc/self/cwd"
    try SimulatedNode.issueCertificates(in: home)
    var waiting = first..<first + count
    var running: [pid_t: UInt64] = [:]
    var total = Outcome()
    var exitStatus: Int32 = 0
    while !running.isEmpty || !waiting.isEmpty {
      while running.count < jobs, let seed = waiting.popFirst() {
        running[begin(seed, in: home)] = seed
      }
      var status: Int32 = 0
      guard let seed = running.removeValue(forKey: wait(&status)) else { continue }
      let folder = "\(home)/\(seed)"
      let errors = (try? String(contentsOfFile: folder + ".errors", encoding: .utf8)) ?? ""
      if status == 0 {
        print(errors, terminator: "")
        let data = try Data(contentsOf: URL(filePath: folder + "/outcome"))
        total.add(try JSONDecoder().decode(Outcome.self, from: data))
      } else {
        let signal = status & 0x7f
        // The text of a trap belongs to the line that names its seed.
        print(signal == 0 ? "" : "seed \(seed): ended by signal \(signal): ", terminator: errors)
        if signal != 0, !errors.hasSuffix("\n") { print() }
        total.violations += 1
        if plant != nil { waiting = 0..<0 }
        // A trap in a node is a violation. Other signals tell of the simulator's own limits.
        exitStatus = max(exitStatus, [0, SIGILL, SIGTRAP].contains(signal) ? 1 : 2)
        let planted = plant.map { " --plant \($0.rawValue)" } ?? ""
        let aimed = goal.map { " --reach \($0.rawValue)" } ?? ""
        print(
          "replay: simnodes --seed \(seed)\(planted)\(aimed)\(scenario == .mixed ? "" : " --\(scenario)") --verbose"
        )
      }
      try? FileManager.default.removeItem(atPath: folder)
    }
    for line in total.excuses.lines { print(line) }
    if total.violations == 0 || plant == nil { print("\(count) seeds: \(total)") }
    // Seeds that begin elsewhere could miss an option by chance.
    if plant == nil, first == 1,
      let gap = SimOption.checkAll(SimOption.basic, areIn: total.options, seeds: count)
    {
      print(gap)
      return 2
    }
    return exitStatus
  }

  private func begin(_ seed: UInt64, in home: String) -> pid_t {
    let child = machine_fork()
    precondition(child >= 0, "no process for seed \(seed)")
    if child > 0 { return child }
    // A fiber that never waits would keep the run from ending.
    alarm(600)
    let errors = creat("\(home)/\(seed).errors", 0o600)
    precondition(dup2(errors, STDERR_FILENO) >= 0, "no file for the errors of seed \(seed)")
    close(errors)
    let world = World(
      seed: seed, home: home, scenario: scenario, goal: goal, plant: plant, isVerbose: isVerbose)
    guard machine_run(seed, runFiber, FiberWork { world.run() }.pointer),
      let data = try? JSONEncoder().encode(world.outcome),
      (try? data.write(to: URL(filePath: world.folder + "/outcome"))) != nil
    else { world.fail("the run did not come to its end") }
    _exit(0)
  }
}

enum Scenario {
  /// Episodes of all kinds, in one region.
  case mixed
  /// Every episode is a restore.
  case restores
  /// Distant regions, with the layout, the links and the episode of a `RegionPlan`.
  case regions

  var options: [SimOption] { SimOption.basic + (self == .regions ? [] : SimOption.limits) }
}

/// The figures of the runs without a violation, and the number of the others.
struct Outcome: Codable, CustomStringConvertible {
  var acknowledged = 0
  var delivered = 0
  var keyChanges = 0
  var calls = 0
  var results = 0
  /// The names of the options that calls and workers have had.
  var options: Set<String> = []
  /// The calls that their callers have moved out of a lost lane.
  var movedCalls = 0
  var faults = 0
  var restores = 0
  /// The restores after which an operator had to decide.
  var decisions = 0
  var newBases = 0
  var removals = 0
  /// The green verdicts of `check` that were held against the real state.
  var audits = 0
  /// The changes of slots' owners, by their cause.
  var failovers = 0
  var handOvers = 0
  /// The time from a single fault to the next answer in one of the struck node's channels.
  var longestWaitMilliseconds: Int64 = 0
  /// A publisher's longest wait in a planned move.
  var longestStallMilliseconds: Int64 = 0
  var excuses = ExcuseCounts()
  var violations = 0
  var digest: UInt64 = 0

  mutating func add(_ other: Outcome) {
    acknowledged += other.acknowledged
    delivered += other.delivered
    keyChanges += other.keyChanges
    calls += other.calls
    results += other.results
    options.formUnion(other.options)
    movedCalls += other.movedCalls
    faults += other.faults
    restores += other.restores
    decisions += other.decisions
    newBases += other.newBases
    removals += other.removals
    audits += other.audits
    failovers += other.failovers
    handOvers += other.handOvers
    longestWaitMilliseconds = max(longestWaitMilliseconds, other.longestWaitMilliseconds)
    longestStallMilliseconds = max(longestStallMilliseconds, other.longestStallMilliseconds)
    excuses.add(other.excuses)
    digest ^= other.digest
  }

  var description: String {
    "\(acknowledged) acknowledged, \(delivered) delivered, \(keyChanges) key changes, \(faults) faults, "
      + "\(calls) calls, \(movedCalls) of them moved, \(results) results, "
      + "\(restores) restores, \(decisions) decisions, \(newBases) new bases, \(removals) removals, "
      + "\(audits) audits, \(failovers) failovers, \(handOvers) hand-overs, longest wait \(longestWaitMilliseconds) ms, "
      + "longest stall \(longestStallMilliseconds) ms, \(violations) violations; digest \(String(digest, radix: 16))"
  }
}
