import AdminMessages
import Base
import CallSim
import Checks
import Report
import Ring
import TestKit

@testable import Control
@testable import NodeCore
@testable import Relay

/// Runs `posthouse check` at a node that is up, and compares its verdict with the real state.
///
/// The verdict must be `bad` while a decision is open, or a node that is to be forgotten is down. It must warn of a key that
/// a restore has made valid again, and find no problem after a restore and at the end.
struct ClusterCheck {
  private unowned let world: World

  init(in world: World) { self.world = world }

  private var up: [SimulatedNode] { world.nodes.filter { $0.host != nil } }

  /// Asks `node`, or any node that is up. nil: it does not answer.
  func lines(at node: SimulatedNode? = nil) -> [CheckLine]? {
    if up.isEmpty { return nil }
    let asked = node ?? world.random.pick(up)
    let link = GrpcLink(NodeClients(in: world).client(of: asked), place: asked.name)
    defer { link.close() }
    let processes = up.map(\.starts)
    guard var health = try? Health.askNodes(link, .seconds(10)), health.members != nil,
      health.fault == nil
    else { return nil }
    if world.plant == .checkTrustsOldReports {
      for at in health.ring.nodes.indices { health.ring.nodes[at].placementDigest = 0 }
    }
    if world.plant == .intentFallsWithDrains {
      let serving = health.ring.nodes.count { $0.state == "serving" }
      health.ring.intent = AdminRingIntent(replicas: UInt32(min(3, serving)))
    }
    let lines = health.judge()
    let audit = SurvivalAudit(world: world)
    // A verdict says nothing of a fault or a map that has come since.
    if audit.isGreen(lines), up.map(\.starts) == processes,
      health.ring.revision == world.newestMap.revision
    {
      audit.run()
    }
    for line in lines where line.grade != .ok {
      world.note("check", "at \(asked.name), \(line.check): \(line.text)")
    }
    if lines.contains(where: { $0.check == "restore" }) { world.wasToldToRepeatRevocations = true }
    return lines
  }

  /// The cluster is at rest with all its replicas: no line about it finds a problem.
  func expectHealthy() {
    var causes = ["backups": "the operator has made none", "restore": "a restore"]
    for check in ["backlog", "dead-letters", "failing"] { causes[check] = "the workload's skills" }
    if !world.deployment.isManaged { causes["auth"] = "--auth open" }
    if world.deployment.hasWildClocks {
      for check in ["clocks", "erasure"] { causes[check] = "wild clocks" }
    }
    if world.isPair { causes["failover"] = "two nodes" }
    if world.outcome.newBases > 0 { causes["set-aside"] = "a reported loss" }
    if world.outcome.removals > 0 {
      for check in ["certificates", "ca"] { causes[check] = "an eviction" }
    }
    func cause(_ line: CheckLine) -> String? {
      if line.check == "regions", line.grade != .bad { return "small regions" }
      if world.plan?.hasSlowLinks == true, Self.namesSlowLink(line) { return "slow links" }
      return causes[line.check] ?? world.warnings[line.check]
    }
    let lines = expect("finds no problem") { $0.allSatisfy { $0.grade == .ok || cause($0) != nil } }
    for line in lines where line.grade != .ok {
      world.outcome.excuses.count("check warns of \(line.check): \(cause(line)!)")
    }
  }

  func expectSlowLink(mayBeBurst: Bool) {
    expect("names a slow link") {
      $0.contains(where: Self.namesSlowLink)
        || world.excuses("check names no slow link: the transfer was a burst", if: mayBeBurst)
    }
  }

  private static func namesSlowLink(_ line: CheckLine) -> Bool {
    line.grade == .warning && ["slow link to", "lossy link to"].contains(where: line.text.includes)
  }

  func expectWarning(_ check: String) {
    expect("warns of \(check)") { $0.contains { $0.check == check && $0.grade != .ok } }
  }

  /// Returns the line, once it is bad at every node that is up.
  @discardableResult
  func expectBad(_ check: String) -> CheckLine {
    let isIt: (CheckLine) -> Bool = { $0.check == check && $0.grade == .bad }
    let verdicts = up.map { node in
      expect("calls \(check) bad at \(node.name)", at: node) { $0.contains(where: isIt) }
    }
    return verdicts[0].first(where: isIt)!
  }

  /// Loads and membership lag by seconds, so the verdict may too.
  @discardableResult
  private func expect(
    _ claim: String, at node: SimulatedNode? = nil, _ holds: ([CheckLine]) -> Bool
  ) -> [CheckLine] {
    var last: [CheckLine]?
    func holdsWithin(_ limit: Interval) -> Bool {
      poll(limit, every: .milliseconds(500)) {
        last = lines(at: node)
        return last.map(holds) == true
      }
    }
    if holdsWithin(.seconds(20)) { return last! }
    let awaitsReload = last?.contains { $0.check == "reload" } == true
    if world.excuses("check lags: a failed reload is repeated after a pause", if: awaitsReload),
      holdsWithin(NodeLimits.certificateRetryPause)
    {
      return last!
    }
    let problems = last?.filter { $0.grade != .ok }.map { "\($0.check): \($0.text)" }
    world.fail("check never \(claim); it says \(problems ?? ["nothing"])")
  }
}
