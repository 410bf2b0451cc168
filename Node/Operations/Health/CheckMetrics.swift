import AdminMessages
import Checks
import NodeCore

/// These metrics are the lines of `posthouse check`, and only a scrape has them judged.
///
/// Each node judges its own report and its view of the cluster, without the network. One node also gathers all reports for the
/// lines that compare nodes, and no scrape waits for that.
final class CheckMetrics: Sendable {
  private struct Verdict: Sendable {
    var grades: [String: Finding.Grade]?
    /// The time is that of the grades, or else of the first attempt. It is nil for a scope that this node does not judge.
    var since: Instant?
    var isRunning: Bool = false

    /// Returns false if the grades are recent, or are being made.
    mutating func begin(at now: Instant, reuse: Interval) -> Bool {
      if isRunning || since.map({ now - $0 < reuse }) == true { return false }
      since = since ?? now
      isRunning = true
      return true
    }

    mutating func finish(_ lines: [CheckLine], at now: Instant) {
      grades = Dictionary(lines.map { ($0.check, $0.grade) }, uniquingKeysWith: max)
      since = now
      isRunning = false
    }
  }

  private static let ownReuse: Interval = .seconds(5)
  private static let clusterReuse: Interval = .seconds(25)
  /// A scrape that has waited this long shows the grades from before.
  private static let timeout: Interval = .seconds(1)

  /// Only loop 0 changes the verdicts.
  private let own: Guarded<Verdict> = Guarded(Verdict())
  private let cluster: Guarded<Verdict> = Guarded(Verdict())

  /// Runs on loop 0, and so does `done`. `work` is the survey that the scrape has just taken.
  func refresh(
    from node: any OperatedNode, work: WorkSurvey, _ done: @escaping @Sendable () -> Void
  ) {
    let loop: EventLoop = node.loops[0]
    guard own.value.begin(at: loop.now.monotonic, reuse: Self.ownReuse) else { return done() }
    let pending: Guarded<(@Sendable () -> Void)?> = Guarded(done)
    loop.schedule(after: Self.timeout) { pending.value.take()?() }
    let calls: AdminCalls = AdminCalls(node: node)
    node.selfTest.run(reuse: Self.ownReuse) { [self] tested in
      calls.report(work, tested: tested, loop) { [self] report in
        calls.health(with: report, loop) { [self] health in
          own.value.finish(health.judge(), at: loop.now.monotonic)
          compare(health, calls, loop)
          pending.value.take()?()
        }
      }
    }
  }

  private func compare(_ local: Health, _ calls: AdminCalls, _ loop: EventLoop) {
    guard local.isComparingNode else {
      if !cluster.value.isRunning { cluster.value = Verdict() }
      return
    }
    guard cluster.value.begin(at: loop.now.monotonic, reuse: Self.clusterReuse) else { return }
    calls.reports(AdminGetReportsRequest(), loop) { [self] answer in
      var gathered: Health = local
      gathered.reports = (try? answer.get().reports) ?? local.reports
      gathered.missing = (try? answer.get().missing) ?? []
      let finish: @Sendable (Health.Tenants) -> Void = { [self, gathered] tenants in
        var health: Health = gathered
        health.tenants = tenants
        cluster.value.finish(health.judge(), at: loop.now.monotonic)
      }
      if let tenants = gathered.tenantsWithoutAsking { return finish(tenants) }
      calls.findTenants(loop, finish)
    }
  }

  func register(in metrics: Metrics) {
    metrics.collect(
      .gauge, "posthouse_check_status",
      "A line of posthouse check: 0 ok or absent, 1 warning, 2 bad"
    ) { [own, cluster] in
      guard let grades = own.value.grades else { return [] }
      let compared: [String: Finding.Grade] = cluster.value.grades ?? [:]
      return CheckName.allCases.map { name in
        let shared: Finding.Grade? = name.comparesNodes ? compared[name.rawValue] : nil
        let grade: Finding.Grade = max(grades[name.rawValue] ?? .ok, shared ?? .ok)
        return MetricSample(["check": name.rawValue], Double(grade.weight))
      }
    }
    metrics.collect(
      .gauge, "posthouse_health_age_seconds",
      "Age of posthouse_check_status: of the node's own lines, and of those that compare nodes"
    ) { [own, cluster] in
      [("node", own.value), ("cluster", cluster.value)].compactMap { scope, verdict in
        verdict.since.map {
          MetricSample(["scope": scope], Double((Timestamp.monotonic() - $0).wholeSeconds))
        }
      }
    }
  }
}
