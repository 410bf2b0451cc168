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
  case rate, maxRunning, maxWaiting, checks
  // The `situations`.
  case callAttempts, unequalAttempts, unequalCallers, canary, pauseSkill, pauseQueue, retryJobs

  /// The cases that are no property of the SDK's option types.
  package static let situations: [SimOption] = [
    .callAttempts, .unequalAttempts, .unequalCallers, .canary, .pauseSkill, .pauseQueue, .retryJobs,
  ]
  /// The cases whose checks need the queue's log, or an operator. `simnodes` does not draw them.
  static let ofDispatch = [.rate, .maxRunning, .maxWaiting, .checks, .reportsLoss] + situations
  package static let basic = allCases.filter { !ofDispatch.contains($0) }

  /// The options that no engine of a caller, a queue or a worker sees, each with its reason.
  package static let exemptions = [
    "trace": "it travels inside the encryption",
    "wantsSecret": "it travels inside the encryption",
    "requiresVerified": "the engines see only the refusal, which inputSchema draws",
    "allowsUnverified": "the engines see only the refusal, which inputSchema draws",
    "drainsOnSigterm": "the engines see a drain or a crash, and the simulators have both",
    "onStart": "it runs before the worker has an engine",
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
