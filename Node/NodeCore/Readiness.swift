/// Why the node is not ready; empty when it is. `/readyz` and `status` say it, from any thread.
package final class Readiness: Sendable {
  private struct State {
    var diskFull = false
    var diskHung = false
    var draining = false
    var moving = false
    var starting = true
    var problem: Fault?
    var waiting: Obstacle?
    var forgotten: String?
    var restored: String?
    var held: Held?
  }
  /// One reason why the node is not ready.
  package struct Obstacle {
    package var cause: UnreadyCause
    package var text: String
  }
  /// The data directory is not the one the cluster knows.
  package struct Held {
    package var why: String
    /// The text for agents and users of the API.
    package var forCallers: String
    /// The command to type, or the thing to do.
    package var advice: String

    package init(why: String, forCallers: String, advice: String) {
      self.why = why
      self.forCallers = forCallers
      self.advice = advice
    }
  }
  private let state = Lock(State())

  /// - Returns: true when this changed something.
  package func setDiskFull(_ full: Bool) -> Bool {
    state.withLock { s in
      defer { s.diskFull = full }
      return s.diskFull != full
    }
  }
  package var isDiskFull: Bool { state.withLock { $0.diskFull || $0.problem?.code == .diskFull } }
  package func setDiskHung(_ hung: Bool) { state.withLock { $0.diskHung = hung } }
  package var isDiskHung: Bool { state.withLock { $0.diskHung } }
  package func setProblem(_ problem: Fault?) { state.withLock { $0.problem = problem } }
  /// Notes the condition that must be met before the node serves at all; nil: none.
  /// `fault` is the failure of the last attempt to join.
  package func setWaiting(_ text: String?, after fault: Fault? = nil) {
    var cause = UnreadyCause.notInCluster
    if fault?.code == .forbidden { cause = .removed }
    if fault?.code == .conflict { cause = .other }
    if fault?.reason?.concernsCertificate == true { cause = .certificate }
    state.withLock { $0.waiting = text.map { Obstacle(cause: cause, text: $0) } }
  }
  /// The cluster has forgotten this node: no stream opens.
  package func setForgotten(_ why: String?) { state.withLock { $0.forgotten = why } }
  /// The data was restored from a backup: the node waits for word of the others.
  package func setRestored(_ why: String?) { state.withLock { $0.restored = why } }
  /// The data directory is doubted: no stream opens until that is settled.
  package func setHeld(_ held: Held?) { state.withLock { $0.held = held } }
  /// The command to type, or the thing to do; empty: the reasons say it.
  package var advice: String { state.withLock { $0.held?.advice ?? "" } }
  package var isHeld: Bool { state.withLock { $0.held != nil } }
  /// The reason why no slot of this node is served; nil: they are.
  package var withheld: String? { state.withLock { $0.forgotten ?? $0.held?.forCallers } }
  var forgotten: String? { state.withLock { $0.forgotten } }
  package func setDraining(isMoving: Bool) {
    state.withLock {
      $0.draining = true
      $0.moving = isMoving
    }
  }
  package func setServing() { state.withLock { $0.starting = false } }
  package var isStarting: Bool { state.withLock { $0.starting } }
  /// Up, and not on the way down.
  package var isServing: Bool { state.withLock { !$0.starting && !$0.draining } }
  package var isDraining: Bool { state.withLock { $0.draining } }
  /// Draining while another node is about to serve.
  package var isMoving: Bool { state.withLock { $0.moving } }

  package var reasons: [String] { reasons(forWrites: true) }

  package func reasons(forWrites: Bool) -> [String] { obstacles(forWrites: forWrites).map(\.text) }

  /// A full disk is no obstacle to reads.
  package func obstacles(forWrites: Bool) -> [Obstacle] {
    state.withLock { s in
      var out: [Obstacle] = []
      func add(_ cause: UnreadyCause, _ text: String) {
        out.append(Obstacle(cause: cause, text: text))
      }
      if s.starting { add(.starting, "starting") }
      if s.draining { add(.other, "draining") }
      if s.diskFull, forWrites { add(.disk, "disk below disk.min_free: new messages are refused") }
      if s.diskHung {
        add(.disk, "the disk hangs: a write has not returned for \(Limits.publishHoldSeconds) s")
      }
      if let waiting = s.waiting { out.append(waiting) }
      if let forgotten = s.forgotten { add(.removed, forgotten) }
      if let restored = s.restored { add(.other, restored) }
      if let held = s.held { add(.other, held.why) }
      if let problem = s.problem, forWrites || problem.code != .diskFull {
        let isDisk = problem.code == .diskFull || problem.reason == .readOnlyFileSystem
        add(isDisk ? .disk : problem.code == .damaged ? .damage : .other, "store: \(problem)")
      }
      return out
    }
  }
}
