internal import Activity
internal import AdminMessages
internal import Base
internal import Report
internal import Settings

/// The calls that the command line of `queue retry` or `queue purge` selects.
struct JobFilter {
  static let arguments = [CommandArgument("QUEUE"), CommandArgument("CALL", required: false)]
  static let waiting = CommandOption(
    "--waiting",
    "Cancel the calls that wait for a worker instead. "
      + "This includes delayed jobs, but not those that wait for an answer.")
  static let options = [
    CommandOption("--failed", "All failed jobs: dead, errored, refused, expired and aborted."),
    CommandOption(
      "--state", value: "STATE,...",
      "Calls in some of those states, waiting or asking. Default: dead.",
      repeats: true),
    CommandOption(
      "--since", value: "TIME",
      "Only jobs that failed since then: 10m (ago), or 2026-11-21T04:00:00Z."),
    CommandOption(
      "--until", value: "TIME",
      "Only jobs that failed before then. A waiting call counts by its submission."),
    CommandOption(
      "--caller", value: "TENANT[/AGENT]",
      "Only this caller's. AGENT matches only a name that a key is bound to."),
    CommandOption(
      "--worker-version", value: "VERSION",
      "Only jobs that last failed at a worker of this version."),
    CommandOption("--dry-run", "Count the calls, and change nothing."),
  ]

  let queue: String
  /// Empty: any call.
  let id: String
  /// False: the command line names no state, which selects the dead letters.
  let namesStates: Bool
  var isDryRun: Bool
  private var states: [CallState]
  /// Has no states.
  private var filters = AdminJobSelection()

  var namesAgent: Bool { !filters.agent.isEmpty }
  var namesWorkerVersion: Bool { !filters.workerVersion.isEmpty }

  /// An empty value, as from an unset variable, is an error: it must not stand for all calls.
  init(_ call: Call) throws(Fault) {
    let parsed = call.parsed
    for option in Self.options where option.placeholder != nil {
      if parsed.values(option.name).contains("") { throw Fault(.usage, "\(option.name) is empty") }
    }
    if parsed.argument(1) == "" { throw Fault(.usage, "the call's id is empty") }
    queue = call.word(0)
    guard let stored = call.word(1).isEmpty ? [] : CallID.stored(call.word(1).lowercased()) else {
      throw Fault(.badRequest, CallID.rule)
    }
    id = Text.hex(stored)
    isDryRun = parsed.has("--dry-run")
    let named = try Self.states(in: parsed)
    namesStates = !named.isEmpty
    states = namesStates ? named : [.dead]
    filters.workerVersion = parsed.value("--worker-version") ?? ""
    if let caller = parsed.value("--caller") { try select(caller: caller) }
    let now = Timestamp.now()
    filters.sinceUnixNs = try Self.time("--since", in: parsed, at: now)
    filters.untilUnixNs = try Self.time("--until", in: parsed, at: now)
    if filters.untilUnixNs != 0, filters.sinceUnixNs >= filters.untilUnixNs {
      throw Fault(.usage, "--since must be earlier than --until")
    }
  }

  func selecting(_ states: [CallState]) -> Self {
    var other = self
    other.states = states
    return other
  }

  /// The selected calls, in the words of a confirmation.
  var summary: String {
    let calls = states == [.dead] ? "dead letters" : "\(Shown.list(states.map(\.rawValue))) calls"
    return filters == AdminJobSelection() ? calls : "the selected \(calls)"
  }

  // MARK: requests

  var retry: AdminChangeQueueRequest { request(.retrySelected, or: [[.dead]: .retryDead]) }

  var purge: AdminChangeQueueRequest {
    request(.purgeSelected, or: [[.dead]: .purgeDead, [.waiting]: .purgeWaiting])
  }

  /// Prefers a plain kind that means the same, as older nodes know it too.
  private func request(_ kind: QueueChangeKind, or plain: [[CallState]: QueueChangeKind])
    -> AdminChangeQueueRequest
  {
    if !isDryRun, filters == AdminJobSelection(), let kind = plain[states] {
      return AdminChangeQueueRequest(name: queue, change: kind.rawValue, id: id)
    }
    var selection = filters
    selection.states = states.map(\.rawValue)
    return AdminChangeQueueRequest(
      name: queue, change: kind.rawValue, id: id, selection: selection, dryRun: isDryRun)
  }

  // MARK: options

  private static func states(in parsed: CommandSyntax.Parsed) throws(Fault) -> [CallState] {
    // A reader could take two of these for their union or for their intersection.
    let given = ["--failed", "--state", waiting.name].filter(parsed.has)
    if given.count > 1 {
      throw Fault(.usage, "\(given[0]) does not go with \(given[1]): list all states in --state")
    }
    if parsed.has("--failed") { return CallState.retryable }
    if parsed.has(waiting.name) { return [.waiting] }
    let words = parsed.values("--state").flatMap {
      $0.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }
    let known = CallState.selectable.map(\.rawValue)
    if let word = words.first(where: { !known.contains($0) }) {
      throw Fault(.usage, "--state accepts \(Shown.list(known)), not \"\(word)\"")
    }
    return CallState.selectable.filter { words.contains($0.rawValue) }
  }

  private mutating func select(caller: String) throws(Fault) {
    let parts = caller.unicodeScalars.split(
      separator: "/", maxSplits: 1, omittingEmptySubsequences: false
    )
    .map { String($0) }
    // A tenant of a peer cluster is named tenant@cluster.
    let names = parts[0].split(separator: "@", maxSplits: 1, omittingEmptySubsequences: false)
    guard isOrgName(String(names[0])), !names.contains(""), !parts.contains("") else {
      throw Fault(.usage, "--caller requires TENANT or TENANT/AGENT, not \"\(caller)\"")
    }
    filters.tenant = parts[0]
    filters.agent = parts.count > 1 ? parts[1] : ""
  }

  /// Returns 0 without the option, so a given time must be later than that.
  private static func time(_ option: String, in parsed: CommandSyntax.Parsed, at now: Instant)
    throws(Fault) -> Int64
  {
    guard let text = parsed.value(option) else { return 0 }
    guard let time = TimeArgument.unixNanoseconds(text, at: now) else {
      throw Fault(
        .usage,
        "\(option) requires a duration such as 10m, or a time with its zone such as 2026-11-21T04:00:00Z, not \"\(text)\""
      )
    }
    return max(time, 1)
  }
}
