import Tasks
import TestKit

/// `simulate tasks`: daemons that exchange tasks under a seed.
///
/// A task completes once, with the same result on both sides, under lost, duplicated and late messages, crashes, exits, new
/// addresses and raising handlers.
struct TaskRuns {
  private static let plants: [(name: String, fault: TaskFaults)] = [
    ("rows-forgotten", .rowsForgotten), ("unordered", .unordered),
    ("copies-taken", .duplicatesAccepted),
    ("no-reconnect", .noReconnect), ("assigned-recalled", .assignedRecalled),
    ("never-parked", .neverParked),
  ]
  private var seed: UInt64 = 1
  private var seeds: UInt64 = 1_000
  private var daemons: Int?
  private var plant: String?

  init(_ words: ArraySlice<String>) {
    var rest = words
    while let name = rest.popFirst() {
      let value = rest.popFirst() ?? ""
      switch name {
      case "--seed": seed = Main.number(value, name)
      case "--seeds": seeds = max(1, Main.number(value, name))
      case "--daemons": daemons = Int(min(max(2, Main.number(value, name)), 200))
      case "--plant": plant = value
      default:
        Main.stop("usage: simulate tasks [--seed N] [--seeds M] [--daemons N] [--plant NAME]")
      }
    }
  }

  func run() {
    var faults: TaskFaults = []
    if let plant {
      guard let found = TaskRuns.plants.first(where: { $0.name == plant }) else {
        Main.stop("plants: \(TaskRuns.plants.map(\.name).joined(separator: ", "))")
      }
      faults = found.fault
    }
    var tasks = 0
    var crashes = 0
    var mails = 0
    var exits = 0
    var addressChanges = 0
    var raises = 0
    var moves = 0
    let size = daemons.map { ["--daemons", "\($0)"] } ?? []
    var violations = Violations(["tasks"] + size, plant: plant)
    for n in seed..<seed + seeds {
      let outcome = TaskWorld.run(seed: n, daemons: daemons, faults: faults)
      if let violation = outcome.violation { violations.report(violation, seed: n) }
      tasks += outcome.tasks
      crashes += outcome.crashes
      mails += outcome.mails
      exits += outcome.exits
      addressChanges += outcome.addressChanges
      raises += outcome.raises
      moves += outcome.moves
    }
    print(
      "tasks, \(seeds) seeds: \(tasks) tasks, \(crashes) crashes, \(exits) exits, "
        + "\(addressChanges) new addresses, \(raises) raising handlers, \(moves) tasks moved, "
        + "\(mails) mails, \(violations)")
    violations.exitIfAny()
  }
}
