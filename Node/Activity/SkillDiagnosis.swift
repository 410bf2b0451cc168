public import AdminMessages
import Base

/// Says why a skill's calls are slow or fail, for the command line, the console and `check`. It lists every cause that
/// applies, and `Evidence` has the rule of each.
///
/// The relay does not know how long a handler should take, so `slowHandler` only says where the time goes, and a long
/// stream gets it too. A frozen worker looks like a slow handler until its renewal is overdue (5 s), and like a missing
/// worker once its connection has closed (about 80 s).
public struct SkillDiagnosis: Sendable, Equatable {
  public enum Cause: String, CaseIterable, Sendable {
    case credential
    case noWorker = "no_worker"
    case frozenWorker = "frozen_worker"
    case failingWorker = "failing_worker"
    case failingHandler = "failing_handler"
    case paused
    case blockedCalls = "blocked_calls"
    case atLimit = "at_limit"
    case backlog
    case slowHandler = "slow_handler"

    public var title: String { rawValue.split(separator: "_").joined(separator: " ") }
  }

  public struct Finding: Sendable, Equatable {
    public let cause: Cause
    /// The evidence. It may contain a worker's name and version, which are a user's text.
    public let text: String
    public let advice: String
    /// False for a state that may be intended, such as a handler that takes long.
    public let isWarning: Bool
    /// The command that follows the advice, quoted for a shell.
    public var command: String?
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
    let obstacles = [
      skill.credential, skill.paused, skill.frozenWorker ?? skill.noWorker, skill.failingWorker,
      skill.blockedCalls,
      skill.failingHandler, skill.atLimit,
    ]
    findings = (obstacles + delays + [skill.lostLeases]).compactMap { $0 }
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
  /// The workers or reasons that one finding names.
  private static let mostNamed = 3
  /// The kinds of `AdminQueueObstacle` that further workers of the same release do not remove.
  private static let blockingKinds = [
    "forbidden", "suspended", "stale_policy", "tenant", "attempts", "state", "refused",
  ]
  private static let remedies: [String: String] = [
    "state": "Upgrade the skill's workers.",
    "suspended": "Resume the tenant, or purge its calls.",
    "stale_policy":
      "Check the links between the nodes. After a restore, run `posthouse policy push`.",
  ]
  private static let limitKinds = ["throttled", "rate", "max_running"]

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

  private var hasWaitedLong: Bool { waitNs >= Self.warningWait.nanoseconds }

  private func obstacles(_ kinds: [String]) -> [AdminQueueObstacle] {
    figures.obstacles.filter { kinds.contains($0.kind) }
  }

  var credential: Finding? {
    guard let found = obstacles([SkillDiagnosis.Cause.credential.rawValue]).first else {
      return nil
    }
    return Finding(
      cause: .credential, text: found.reason,
      advice: "Give the skill's workers a renewed credential, or a new one after a revocation:",
      isWarning: true, command: "posthouse credential ls \(queue.name.prefix { $0 != "/" })")
  }

  var paused: Finding? {
    // A lane that is cut off from its main queue stays paused.
    guard figures.paused || !obstacles(["paused"]).isEmpty else { return nil }
    return Finding(
      cause: .paused, text: "the queue is paused, with \(count(queue.waiting, "call")) waiting",
      advice: "Waiting calls still expire at their deadlines. To let them start:",
      isWarning: queue.waiting > 0 && hasWaitedLong,
      command: "posthouse queue resume \(queue.name)")
  }

  var failingWorker: Finding? {
    guard let first = figures.setAside.first else { return nil }
    let names = figures.setAside.map {
      ($0.name.isEmpty ? $0.id : $0.name) + ($0.version.isEmpty ? "" : " of version \($0.version)")
    }
    let hasFailedJobs = figures.failedJobs > 0 || queue.dead > 0
    let remedy = "Read the worker's log, and fix it or roll it back."
    return Finding(
      cause: .failingWorker,
      text:
        "the queue has set aside \(list(names)), for failing where other workers succeed",
      advice: remedy
        + (hasFailedJobs
          ? " Then retry the jobs that have failed at any worker of its version (--dry-run counts them):"
          : ""),
      isWarning: true,
      command: hasFailedJobs ? first.retryCommand(in: queue.name) : nil)
  }

  var blockedCalls: Finding? {
    let found = obstacles(Self.blockingKinds)
    guard !found.isEmpty else { return nil }
    return Finding(
      cause: .blockedCalls, text: "calls wait because \(list(found.map(\.reason)))",
      advice: Self.remedies[found[0].kind]
        ?? "Deploy a worker whose options accept these calls, or purge them.",
      // Somebody has chosen to remove or suspend a tenant.
      isWarning: found.contains { $0.kind != "forbidden" && $0.kind != "suspended" })
  }

  var atLimit: Finding? {
    let found = obstacles(Self.limitKinds)
    guard !found.isEmpty else { return nil }
    return Finding(
      cause: .atLimit, text: "calls wait because \(list(found.map(\.reason)))",
      advice: "The limit holds for all workers together. Raise it, or send fewer calls.",
      isWarning: hasWaitedLong)
  }

  var noWorker: Finding? {
    guard queue.workers == 0 else { return nil }
    if figures.unserved {
      return Finding(
        cause: .noWorker,
        text: "callers have asked for the skill, but no worker has ever served it",
        advice: "Check the skill's name in its callers, or start a worker.",
        isWarning: figures.unsent > 0)
    }
    let asking: String = figures.asking > 0 ? " and \(figures.asking) asking" : ""
    return Finding(
      cause: .noWorker,
      text: "no worker accepts calls, with \(count(queue.waiting, "call")) waiting\(asking)",
      advice: "Start a worker, or read the log of the last one.",
      isWarning: queue.waiting > 0 && figures.longestWaitNs > 0 && paused == nil)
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
    guard queue.workers > 0, queue.waiting > 0, paused == nil else { return nil }
    guard waitNs >= CallSelection.slow.nanoseconds || !obstacles(["late"]).isEmpty else {
      return nil
    }
    let explained = obstacles(Self.blockingKinds + Self.limitKinds)
    guard explained.isEmpty || explained.count < figures.obstacles.count else { return nil }
    let hasUsableSlots =
      queue.running < queue.slots && obstacles(["set_aside", "warming_up"]).isEmpty
    let slots = "\(queue.running) of \(count(queue.slots, "slot")) in use"
    return Finding(
      cause: .backlog,
      text: "calls wait for \(time(waitNs)), with \(queue.waiting) waiting and \(slots)",
      advice: hasUsableSlots
        ? "Slots are free, so look for calls that share a group or an affinity key."
        : "Add workers, or raise their concurrency.",
      isWarning: hasWaitedLong)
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

  private func list(_ texts: [String]) -> String {
    let rest = texts.count > Self.mostNamed ? ["\(texts.count - Self.mostNamed) more"] : []
    return (texts.prefix(Self.mostNamed) + rest).joined(separator: " and ")
  }

  private func count(_ number: some BinaryInteger, _ noun: String) -> String {
    "\(number) \(noun)\(number == 1 ? "" : "s")"
  }

  private func time(_ nanoseconds: Int64) -> String {
    let tenths = nanoseconds / 100_000_000
    return tenths < 1_200 ? "\(tenths / 10).\(tenths % 10) s" : "\(tenths / 600) min"
  }
}
