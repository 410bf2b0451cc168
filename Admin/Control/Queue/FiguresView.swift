internal import Activity
internal import AdminMessages
internal import Json

/// The outcomes and durations of a skill's calls, and the diagnosis that follows from them.
struct FiguresView {
  private static let percentiles = [50, 95, 99]

  private let queue: AdminQueue
  private let diagnosis: SkillDiagnosis

  init(_ queue: AdminQueue) {
    self.queue = queue
    diagnosis = SkillDiagnosis(queue)
  }

  /// An older or a silent node may hide a problem.
  private var isIncomplete: Bool { queue.figures == nil || !queue.missing.isEmpty }

  private var outcomes: [(name: String, count: UInt64)] {
    let ended = queue.figures?.outcomes ?? AdminCallOutcomes()
    return [
      ("succeeded", ended.succeeded), ("errored", ended.errored), ("refused", ended.refused),
      ("unknown", ended.unknown), ("expired", ended.expired), ("cancelled", ended.cancelled),
      ("dead", ended.dead), ("aborted", ended.aborted),
    ]
  }

  // MARK: text

  /// The cell of a list.
  var problem: String {
    if queue.figures?.unserved == true { return "never served" }
    return diagnosis.findings.first?.cause.title ?? (isIncomplete ? "unknown" : "-")
  }

  var fields: [Field] {
    guard let figures = queue.figures else {
      let counts = "\(queue.completed) completed, \(queue.failed) failed, \(queue.retries) retries"
      return [Field("Since loading", counts)]
    }
    if figures.unserved {
      return [
        Field("Waiting in callers", "\(figures.unsent)"),
        Field("Last called", Shown.time(figures.askedUnixNs)),
      ]
    }
    let shown = outcomes.prefix(2) + outcomes.dropFirst(2).filter { $0.count > 0 }
    var counts = shown.map { "\($0.count) \($0.name)" } + ["\(queue.retries) retries"]
    if figures.overloaded > 0 { counts.append("\(figures.overloaded) rejected as overloaded") }
    let reasons = figures.obstacles.map { Field("Why calls wait", $0.reason) }
    return reasons + [
      Field("Since loading", counts.joined(separator: ", ")),
      Field("Time waiting", Self.text(waited)),
      Field("Time running", Self.text(ran)),
      Field(
        "Last 5 minutes",
        "\(recent.submitted) submitted, \(recent.finished) finished, \(recent.errors) errors, "
          + "\(recent.unanswered) unanswered, \(recent.lostLeases) lost leases"),
    ]
  }

  /// The causes, the likeliest first, and the next command to type.
  func notes(again: (String) -> String) -> [Note] {
    var notes: [Note] = []
    for finding in diagnosis.findings {
      notes.append(Note("Cause: \(finding.cause.title): \(finding.text).", .bad))
      notes.append(Note("  \(finding.advice)"))
      if let command = finding.command { notes.append(Note("  \(again(command))")) }
    }
    if queue.figures == nil {
      return notes + [Note("Outcomes and times are unknown: upgrade the queue's node to 0.3.0.")]
    }
    if !queue.missing.isEmpty { notes.append(Note("A part of the queue has not answered.", .bad)) }
    guard let cause = diagnosis.findings.first?.cause else {
      let isSound = notes.isEmpty && queue.dead == 0 && queue.figures?.failedJobs == 0
      return isSound ? [Note("No problem found.", .good)] : notes
    }
    let command =
      switch cause {
      case _ where queue.figures?.unserved == true: "calls \(queue.name) -o wide"
      case .noWorker, .frozenWorker, .failingWorker, .backlog: "workers \(queue.name)"
      case .credential, .paused, .blockedCalls, .atLimit:
        "calls \(queue.name) --outcome waiting -o wide"
      case .failingHandler: "calls \(queue.name) --outcome failed"
      case .slowHandler: "calls \(queue.name) --outcome slow"
      }
    return notes + [Note("Next: \(again("posthouse queue \(command)"))")]
  }

  private static func text(_ summary: Summary) -> String {
    let parts = summary.compactMap { name, time in
      time.map { "\(name) \(Shown.duration($0))" }
    }
    return Shown.orDash(parts.joined(separator: ", "))
  }

  // MARK: durations

  /// The mean and the percentiles in nanoseconds; nil without samples.
  private typealias Summary = [(String, Int64?)]

  private var recent: AdminQueuePoint { queue.figures?.recent ?? AdminQueuePoint() }

  private var waited: Summary {
    Self.summary(queue.figures?.waited, recentCount: recent.waits, recentMaxUs: recent.waitMaxUs)
  }

  private var ran: Summary {
    Self.summary(queue.figures?.ran, recentCount: recent.runs, recentMaxUs: recent.runMaxUs)
  }

  private static func summary(
    _ durations: AdminDurations?, recentCount: UInt64, recentMaxUs: UInt64
  ) -> Summary {
    let all = durations ?? AdminDurations()
    let mean = all.count == 0 ? nil : Int64(clamping: all.sumUs / all.count) &* 1_000
    // An estimate may lie above every sample in its bucket. The longest sample is known only if all are recent.
    let ceiling = Int64(clamping: recentCount == all.count ? recentMaxUs : all.sumUs) &* 1_000
    let estimates: Summary = percentiles.map { percent in
      ("p\(percent)", all.quantileNs(Double(percent) / 100).map { min($0, ceiling) })
    }
    return [("mean", mean)] + estimates
  }

  // MARK: JSON

  var members: [JsonMember] {
    let findings = diagnosis.findings.map {
      JsonValue.object([
        ("cause", .string($0.cause.rawValue)), ("text", .string($0.text)),
        ("advice", .string($0.advice)), ("command", $0.command.map(JsonValue.string) ?? .null),
      ])
    }
    let cause = findings.isEmpty && isIncomplete ? "unknown" : diagnosis.verdict
    let verdict: [JsonMember] = [("cause", .string(cause)), ("findings", .array(findings))]
    guard let figures = queue.figures else { return verdict }
    let details: [JsonMember] = [
      // These two stand beside `completed`, which counts both.
      ("succeeded", .unsigned(figures.outcomes?.succeeded ?? 0)),
      ("errored", .unsigned(figures.outcomes?.errored ?? 0)),
      ("outcomes", .object(outcomes.map { ($0.name, .unsigned($0.count)) })),
      ("waited", Self.json(waited)), ("ran", Self.json(ran)),
      ("recent", Self.json(recent)),
      ("longest_running_ms", Shown.millisecondsJson(figures.longestRunNs)),
      ("silent_workers", .count(figures.silentWorkers)),
      ("sick_workers", .count(figures.sickWorkers)), ("unserved", .bool(figures.unserved)),
      ("unsent", .unsigned(figures.unsent)), ("last_called", Shown.timeJson(figures.askedUnixNs)),
      ("asking", .unsigned(figures.asking)),
      ("paused", .bool(figures.paused)), ("failed_jobs", .unsigned(figures.failedJobs)),
      ("overloaded", .unsigned(figures.overloaded)),
      ("open_last_turns", .unsigned(figures.openLastTurns)),
      ("failed_last_turns", .unsigned(figures.failedLastTurns)),
      ("obstacles", .array(figures.obstacles.map(Self.json))),
      ("set_aside", .array(figures.setAside.map { WorkerView.row($0).json })),
    ]
    return verdict + details
  }

  private static func json(_ obstacle: AdminQueueObstacle) -> JsonValue {
    .object([("kind", .string(obstacle.kind)), ("reason", .string(obstacle.reason))])
  }

  private static func json(_ summary: Summary) -> JsonValue {
    .object(summary.map { ("\($0)_ms", $1.map(Shown.millisecondsJson) ?? .null) })
  }

  private static func json(_ period: AdminQueuePoint) -> JsonValue {
    .object([
      ("submitted", .unsigned(period.submitted)), ("finished", .unsigned(period.finished)),
      ("errors", .unsigned(period.errors)), ("unanswered", .unsigned(period.unanswered)),
      ("retries", .unsigned(period.retries)), ("lost_leases", .unsigned(period.lostLeases)),
    ])
  }
}
