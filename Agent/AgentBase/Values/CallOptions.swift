import Base

public struct CallOptions: Sendable {
  /// Until the call's deadline: for a worker to take it and to finish. It counts from the end of `delay`; the two together are
  /// cut to 7 days, with a warning in the log. The time that a question waits for its answer counts too.
  public var timeout: Duration
  /// Calls of one agent's name with the same key are one call, while its result is stored. Such a call goes on when its caller
  /// stops waiting. A call without a key that a handler makes inherits the deadline and the cancellation of the handler's call.
  public var idempotencyKey: String?
  public var trace: TraceContext
  /// How long this program waits; nil: until the deadline.
  public var wait: Duration?
  /// The time before the call may run.
  public var delay: Duration
  /// Calls with one affinity key go to the same replica while that is healthy. The relay sees only a keyed hash.
  public var affinity: String?
  /// Like `affinity`, and the calls run one at a time, in order.
  public var group: String?
  /// Another request under the same idempotency key fails with `key_reused`.
  public var strictKey: Bool
  /// This call's own limit of attempts: 1 to 100. It can only lower the skill's; nil: the skill's.
  public var attempts: Int?
  /// The address of the only worker that may run the call. If that worker is gone, the call fails with `worker_gone`.
  public var worker: String?
  /// The call takes one of its worker's control slots, if the worker has any.
  public var isControl: Bool
  /// The user for whom this agent calls, which the handler reads as `Caller.user`. An agent's users take turns.
  public var user: String?
  /// The idempotency key, the group and the affinity key are the user's own. Otherwise all users of the agent share them.
  public var isPerUser: Bool
  /// The program has made the group or the affinity key the user's own.
  package var hasUsersGroup: Bool = false

  public init(
    timeout: Duration = .seconds(60), idempotencyKey: String? = nil,
    trace: TraceContext = TraceContext(), wait: Duration? = nil, delay: Duration = .zero,
    affinity: String? = nil, group: String? = nil, strictKey: Bool = false, attempts: Int? = nil,
    worker: String? = nil, isControl: Bool = false, user: String? = nil, isPerUser: Bool = false
  ) {
    self.timeout = timeout
    self.idempotencyKey = idempotencyKey
    self.trace = trace
    self.wait = wait
    self.delay = delay
    self.affinity = affinity
    self.group = group
    self.strictKey = strictKey
    self.attempts = attempts
    self.worker = worker
    self.isControl = isControl
    self.user = user
    self.isPerUser = isPerUser
  }

  package func check() throws(AgentError) {
    try require(affinity == nil || group == nil, "a call has an affinity key or a group, not both")
    try require(
      (1...AgentLimits.affinityBytes).contains((affinity ?? group)?.utf8.count ?? 1),
      "an affinity key or a group has 1 to \(AgentLimits.affinityBytes) bytes")
    try require(!strictKey || idempotencyKey != nil, "a strict key requires an idempotency key")
    try require(
      delay < .seconds(Limits.queueKeepSeconds), "a call's delay must be less than 7 days")
    if let attempts { try require(attempts: attempts) }
    try require(worker == nil || address != nil, "a worker's address has 16 hexadecimal digits")
    if let user { try require(UserName.isValid(user), UserName.rule) }
  }

  /// The user whose own the idempotency key is; nil: it is the agent's.
  package var keyUser: String? { isPerUser ? user : nil }
  package var address: WorkerAddress? { worker.flatMap { WorkerAddress(text: $0) } }
}

/// Throws `bad_request` with the rule that the program has broken.
package func require(_ holds: Bool, _ rule: @autoclosure () -> String) throws(AgentError) {
  if !holds { throw AgentError(.runtime, "bad_request", rule()) }
}

package func require(attempts: Int) throws(AgentError) {
  try require(
    Limits.queueAttempts.contains(UInt32(clamping: attempts)),
    "attempts is 1 to \(Limits.queueAttempts.upperBound)")
}
