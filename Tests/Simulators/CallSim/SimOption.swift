/// The options of calls and skills that the simulators draw, under their names in the SDK.
///
/// `simulate options` fails for an option of the SDK that is neither a case nor in `exemptions`. A run of several seeds fails for
/// a case that none of them has drawn.
package enum SimOption: String, CaseIterable, Sendable {
  // `CallOptions`.
  case timeout, idempotencyKey, wait, delay, affinity, group, strictKey
  // `CallOrder`, with its modes and purposes.
  case parent, stream, submit, follow, status, cancel, reportsLoss
  // `ServeOptions`.
  case description, tags, version, examples, inputSchema, outputSchema, isListed
  case concurrency, callers, attempts, lease, keep, idleLife, retry, attemptTimeout, grace
  case rate, maxRunning, maxWaiting, maxInput, checks, isLeaseDefault
  // The `situations`.
  case callAttempts, unequalAttempts, unequalCallers, canary, pauseSkill, pauseQueue, retryJobs
  case largePayload, silentAddress, webSocket, oldNode
  // States, questions and cursors. The first two are `situations`.
  case save, largeState, answersQuestions, answer, events, after
  // Sessions.
  case worker, reportsWorker, isControl, controlSlots

  /// The cases that are no property of the SDK's option types.
  package static let situations =
    [.largePayload, .silentAddress, .webSocket, .save] + modelledSituations
  private static let modelledSituations: [SimOption] = [
    .callAttempts, .unequalAttempts, .unequalCallers, .canary, .pauseSkill, .pauseQueue, .retryJobs,
    .oldNode, .largeState,
  ]
  /// The cases that hold calls back or end them early. A run that times its calls draws none of them.
  package static let limits: [SimOption] = [
    .rate, .maxRunning, .maxWaiting, .maxInput, .checks, .callAttempts, .unequalAttempts,
  ]
  /// The cases that need neither the queue's log nor a model of a node, and are no limits.
  package static let basic = allCases.filter {
    !(limits + modelledSituations + [.reportsLoss]).contains($0)
  }

  /// The options that every seed of the world `chains` uses.
  package static let ofChains: [String] = [
    "user", "isPerUser", "isChild", "endedLife", "hasAbortHook", "list", "selection",
  ]

  /// The options that no seed varies, each with its reason.
  package static let exemptions = [
    "trace": "every call carries its number in it",
    "hasUsersGroup": "it only leaves out a hash of the group's name",
    "erase": "the core treats it as a cancellation, and ErasedCallTests has the queue's side",
    "replays": "the core only passes it on, and CallLifeTests has the queue's side",
    "wantsSecret": "all simulated workers have the skill's secret",
    "requiresVerified": "it leads to a refusal, which inputSchema draws",
    "allowsUnverified": "it avoids a refusal, which inputSchema draws",
    "drainsOnSigterm": "the core sees a drain or a crash, and the simulators have both",
    "onStart": "it runs before the core has the worker",
    "onStop": "it runs after the worker has closed",
    "isSupervised": "every simulated program says when its handlers end",
    "logsStallsToStderr": "it changes only the log",
    "logsHandlerErrors": "it changes only the log",
  ]

  /// Returns the violation of a run that has seeds enough for every option, and has left some out.
  package static func checkAll(
    _ options: [SimOption] = allCases, areIn drawn: Set<String>, seeds: UInt64
  ) -> String? {
    let missing = options.map(\.rawValue).filter { !drawn.contains($0) }
    if seeds < 6 || missing.isEmpty { return nil }
    return "\(seeds) seeds have never drawn these options: \(missing.joined(separator: ", "))"
  }
}
