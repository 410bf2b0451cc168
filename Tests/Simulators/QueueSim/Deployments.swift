import Base
import CallSim
import ChannelMessages
import Queue
import Seeded

/// An episode in which replicas of three releases start, stop, crash and freeze, while streams break and owners fail over.
///
/// After each event, the reports must reach the release that the manual's rule names, in time and by no detour.
struct Deployments {
  private let world: QueueWorld
  /// The releases in the order of their last appearance.
  private var order: [SimRelease] = []
  /// The last report.
  private var shown: CatalogueEntry?
  private var running: [SimWorker] { world.workers.filter { $0.condition == .healthy } }
  private var time: Instant { world.now.monotonic }

  init(_ world: QueueWorld) { self.world = world }

  mutating func run() {
    world.isCalm = true
    world.failOver()
    for _ in 0..<10 where world.ledger.violation == nil {
      if running.count < 2 || world.random.oneIn(4) { start() } else { disturb() }
    }
  }

  private mutating func start() {
    let release = SimRelease(world.random.within(1...3))
    if !running.contains(where: { $0.release == release }) {
      order.removeAll { $0 == release }
      order.append(release)
    }
    var options = world.ledger.releases[release.number % 2]
    options.config.callers = release.callers
    options.list(version: "\(release.number)")
    world.startWorker(of: options).release = release
    watch("a start", seconds: 3)
  }

  private mutating func disturb() {
    let all = running
    let one = world.random.pick(all)
    switch world.random.below(7) {
    case 0:
      for worker in all { world.disconnect(worker.process) }
      watch("a reconnection", seconds: 3)
    case 1:
      world.failOver()
      if world.random.oneIn(2) { start() }
      watch("a failover", seconds: 11)
    case 2:
      one.become(.crashed, at: time)
      watch("a crash", seconds: 11)
    case 3:
      one.become(.frozen, for: 11_100, at: time)
      watch("a freeze", seconds: 11)
      one.become(.healthy, at: time)
      watch("a thaw", seconds: 7)
    case 4:
      // Some are back before they count as absent, and some after.
      for worker in all {
        worker.become(.frozen, for: world.random.within(9_000...12_000), at: time)
      }
      watch("an outage", seconds: 19)
    case 5:
      for worker in all { worker.become(.draining, at: time) }
      watch("the stop of all replicas", seconds: 3)
    default:
      one.become(.draining, at: time)
      watch("a stop", seconds: 3)
    }
  }

  private mutating func watch(_ event: String, seconds: Int64) {
    var present = order.first { shown.map($0.isShown) ?? false }
    let expected = order.last { release in running.contains { $0.release == release } } ?? present
    let end = time + .seconds(seconds)
    while time < end {
      world.advance()
      guard let owner = world.owners.last else { return }
      for case .listed(let entry, _) in exchange(&owner.reports, with: []) {
        shown = entry
        if expected?.isShown(by: entry) == true { present = expected }
        if present?.isShown(by: entry) != true { world.violate("the terms flip after \(event)") }
      }
    }
    if present != expected || world.owners.last?.engine.config.callers != expected?.callers {
      world.violate("the wrong terms hold after \(event)")
    }
    if Int(shown?.regions.first?.workers ?? 0) != running.count {
      world.violate("the catalogue has the wrong number of workers after \(event)")
    }
  }
}
