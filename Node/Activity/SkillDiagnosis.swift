public import AdminMessages
import Base

/// Says why a skill's calls are slow or fail. docs/internals/call-history.md gives the rules.
public struct SkillDiagnosis: Sendable, Equatable {
  public enum Cause: String, CaseIterable, Sendable {
    case noWorker = "no_worker"
    case frozenWorker = "frozen_worker"
    case failingHandler = "failing_handler"
    case backlog
    case slowHandler = "slow_handler"

    public var title: String { rawValue.split(separator: "_").joined(separator: " ") }
  }

  public struct Finding: Sendable, Equatable {
    public let cause: Cause
    /// The evidence. It contains no user's text.
    public let text: String
    public let advice: String
    /// False for a state that may be intended, such as a handler that takes long.
    public let isWarning: Bool
  }

  /// The likeliest cause first.
  public let findings: [Finding]

  public var verdict: String { findings.first?.cause.rawValue ?? "ok" }

  /// `queue`: the sum of the skill's main queue and its lanes. Without figures, only a lack of workers and a backlog show.
  public init(_ queue: AdminQueue) {
    let skill = Evidence(queue)
    let delays =
      skill.waitNs > skill.runNs
      ? [skill.backlog, skill.slowHandler] : [skill.slowHandler, skill.backlog]
    let all = [skill.frozenWorker ?? skill.noWorker, skill.failingHandler] + delays
    findings = (all + [skill.lostLeases]).compactMap { $0 }
  }
}

/// The rules, one for each finding.
private struct Evidence {
  typealias Finding = SkillDiagnosis.Finding

  /// A handler is failing if one in so many attempts fails. It takes `warningFailures` of them to warn.
  private static let failingOneIn: UInt64 = 10
  private static let warningFailures: UInt64 = 3
  /// A shorter backlog is a burst, which a queue is meant to absorb.
  private static let warningWait = Interval.minutes(1)

  private let queue: AdminQueue
  private let figures: AdminQueueFigures
  private let recent: AdminQueuePoint

  init(_ queue: AdminQueue) {
    self.queue = queue
    figures = queue.figures ?? AdminQueueFigures(longestWaitNs: queue.oldestWaitingNs)
    recent = figures.recent ?? AdminQueuePoint()
  }

  /// The calls behind a running call of their group cannot run, so only past waits show their backlog.
  var waitNs: Int64 {
    figures.longestWaitNs == 0 && queue.running > 0 ? recent.meanWaitNs : figures.longestWaitNs
  }
  var runNs: Int64 { max(recent.meanRunNs, figures.longestRunNs) }

  var noWorker: Finding? {
    guard queue.workers == 0 else { return nil }
    if figures.unserved {
      return Finding(
        cause: .noWorker,
        text: "callers have asked for the skill, but no worker has ever served it",
        advice: "Check the skill's name in its callers, or start a worker.",
        isWarning: figures.unsent > 0)
    }
    return Finding(
      cause: .noWorker,
      text: "no worker accepts calls, with \(count(queue.waiting, "call")) waiting",
      advice: "Start a worker, or read the log of the last one.",
      isWarning: queue.waiting > 0 && figures.longestWaitNs > 0)
  }

  var frozenWorker: Finding? {
    let kinds = [
      (workers: figures.silentWorkers, state: "connected but silent"),
      (workers: figures.sickWorkers, state: "stalled and taking no calls"),
    ]
    let parts = kinds.filter { $0.workers > 0 }.map { "\(count($0.workers, "worker")) \($0.state)" }
    guard !parts.isEmpty else { return nil }
    return Finding(
      cause: .frozenWorker,
      text: "the skill has \(parts.joined(separator: ", ")), and \(queue.workers) healthy",
      advice: "Look for a paused process, a blocked event loop or a broken network path.",
      isWarning: true)
  }

  /// A worker that has recovered, or has been replaced, still explains recent delays.
  var lostLeases: Finding? {
    guard recent.lostLeases > 0, queue.workers > 0, frozenWorker == nil else { return nil }
    return Finding(
      cause: .frozenWorker,
      text: "workers have lost \(count(recent.lostLeases, "lease")) in the last 5 minutes",
      advice: "A worker has frozen or crashed in mid-call. Read its log.", isWarning: false)
  }

  var failingHandler: Finding? {
    let failures = recent.errors &+ recent.retries
    let attempts = recent.finished &- recent.unanswered &+ recent.retries
    // A few retries are normal, as long as no call has failed.
    guard recent.errors > 0 || failures >= Self.warningFailures else { return nil }
    guard failures &* Self.failingOneIn >= attempts else { return nil }
    return Finding(
      cause: .failingHandler,
      text: "\(failures) of \(count(attempts, "attempt")) failed in the last 5 minutes",
      advice: "Read the worker's log or the caller's error: the relay cannot see the cause.",
      isWarning: failures >= Self.warningFailures)
  }

  var backlog: Finding? {
    guard queue.workers > 0, queue.waiting > 0, waitNs >= CallSelection.slow.nanoseconds else {
      return nil
    }
    let slots = "\(queue.running) of \(count(queue.slots, "slot")) in use"
    return Finding(
      cause: .backlog,
      text: "calls wait for \(time(waitNs)), with \(queue.waiting) waiting and \(slots)",
      advice: queue.running < queue.slots
        ? "Slots are free, so look for calls that share a group or an affinity key."
        : "Add workers, or raise their concurrency.",
      isWarning: waitNs >= Self.warningWait.nanoseconds)
  }

  var slowHandler: Finding? {
    guard runNs >= CallSelection.slow.nanoseconds else { return nil }
    return Finding(
      cause: .slowHandler,
      text: runNs == recent.meanRunNs
        ? "the handler has taken \(time(runNs)) on average in the last 5 minutes"
        : "a call has been running for \(time(runNs))",
      advice: "If that is unusual for the skill, profile the handler and the services it calls.",
      isWarning: false)
  }

  private func count(_ number: some BinaryInteger, _ noun: String) -> String {
    "\(number) \(noun)\(number == 1 ? "" : "s")"
  }

  private func time(_ nanoseconds: Int64) -> String {
    let tenths = nanoseconds / 100_000_000
    return tenths < 1_200 ? "\(tenths / 10).\(tenths % 10) s" : "\(tenths / 600) min"
  }
}
