import NodeCore

/// Runs the jobs of one loop's queues by a `TurnPlan`, so that the loop polls its sockets every few milliseconds.
final class TurnPlanner {
  typealias Kind = TurnPlan<() -> Void>.Kind

  private let loop: EventLoop
  private let traffic: QueueTraffic
  private var plan = TurnPlan<() -> Void>()
  private var wakesAt: Instant = .distantFuture
  private lazy var alarm = LoopAlarm(on: loop) { [weak self] in self?.wakesAt = .distantFuture }

  init(on loop: EventLoop, traffic: QueueTraffic) {
    self.loop = loop
    self.traffic = traffic
  }

  /// The next turn must come at once: to run a job, or to plan the end of a pause.
  var hasWork: Bool { plan.nextStart.map { $0 <= loop.now.monotonic || $0 < wakesAt } ?? false }

  func add(_ kind: Kind, of tenant: TenantID = .none, _ job: @escaping () -> Void) {
    plan.add(job, kind, of: tenant)
  }

  /// Repeats a job until it returns false.
  func repeatWhile(_ job: @escaping () -> Bool) {
    add(.routine) { [unowned self] in if job() { repeatWhile(job) } }
  }

  func noteTraffic(of tenant: TenantID) {
    traffic.recent.change { $0.note(tenant, at: loop.now.monotonic) }
  }

  func hasTraffic(beside tenant: TenantID) -> Bool {
    traffic.recent.value.hasOthers(than: tenant, at: loop.now.monotonic)
  }

  func giveWay() { plan.giveWay(at: Timestamp.monotonic()) }

  func endTurn() {
    if plan.isEmpty { return }
    let recent: RecentTraffic = traffic.recent.value
    var now: Instant = Timestamp.monotonic()
    var contended: Interval = .seconds(0)
    while let (job, kind, tenant) = plan.next(inTurn: loop.now.monotonic, at: now) {
      job()
      let start: Instant = exchange(&now, with: Timestamp.monotonic())
      guard kind == .background, recent.hasOthers(than: tenant, at: now) else { continue }
      contended.nanoseconds += (now - start).nanoseconds
    }
    if contended.nanoseconds > 0 { plan.pause(after: contended, at: now) }
    if let start = plan.nextStart, start > loop.now.monotonic {
      wakesAt = min(wakesAt, start)
      alarm.set(by: start)
    }
  }
}

/// The recent traffic of all loops. They share the disk and perhaps the cores, so background work yields to any of them.
package final class QueueTraffic: Sendable {
  fileprivate let recent = Guarded(RecentTraffic())

  package init() {}
}
