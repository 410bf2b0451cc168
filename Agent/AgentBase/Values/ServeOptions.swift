import Base

public struct ServeOptions: Sendable {
  /// The skill's description. The relay reads it, as it does the tags, the version, the examples and the schemas.
  public var description = ""
  /// A search can ask for these values.
  public var tags: [String: String] = [:]
  /// The skill's version, in any form.
  public var version = ""
  /// Requests, as text or JSON. A search matches their words too.
  public var examples: [String] = []
  /// The JSON Schema of requests, as text. A request that does not fit fails with `invalid_request` before the handler runs.
  public var inputSchema: String?
  /// The JSON Schema of results, as text.
  public var outputSchema: String?
  /// Whether the catalogue has the skill. An unlisted skill can still be called, and the relay gets no record of it.
  public var isListed = true
  /// Calls that this replica works on at a time: 1 to 4,096.
  public var concurrency = 16
  /// Attempts that start per second, over all workers and regions: 0.00001 to 100,000; nil: no limit.
  public var rate: Double?
  /// Calls that run at a time, over all workers and regions; nil: no limit.
  public var maxRunning: Int?
  /// Calls that may wait in the skill's queue, and in each lane. Further ones fail with `overloaded`; nil: no limit.
  public var maxWaiting: Int?
  /// The control calls that this worker runs at a time, beside `concurrency`. With 0, they are ordinary calls.
  public var controlSlots: Int = 0
  /// Other tenants that may call; `"*"`: all.
  public var callers: [String] = []
  /// Refuses callers that neither a trusted root nor `Agent.trust` verifies. An agent with a credential does so by default.
  public var requiresVerified = false
  /// An agent with a credential accepts unverified callers too, unless `requiresVerified` is set.
  public var allowsUnverified = false
  /// After so many attempts without a result a call becomes a dead letter: 1 to 100.
  public var attempts = 5
  /// How long a silent worker keeps its calls: 1 second to 10 minutes. Unless you set it, a cluster of several regions makes
  /// it long enough to outlast a region's failover.
  public var lease = Duration.seconds(10) { didSet { isLeaseDefault = false } }
  package var isLeaseDefault = true
  /// How long the result of a call with an idempotency key is stored: at most 7 days.
  public var keep = Duration.seconds(86_400)
  /// The relay deletes the skill after so long without workers, callers and stored calls, but at least a second; nil: never.
  public var idleLife: Duration?
  /// The errors that are retried, and the backoff of all retries; nil: only `Retry` is, after the queue's backoff.
  public var retry: RetryPolicy?
  /// A handler that runs for longer is cancelled, and its call is attempted again; nil: no limit.
  public var attemptTimeout: Duration?
  /// On SIGTERM the worker takes no more calls, and `serve` returns once the running ones have ended. The process then has 10
  /// seconds to exit before the signal ends it. A program that handles or ignores SIGTERM is left alone.
  /// If handlers or hooks hang, the process is terminated 45 seconds after `grace`. A second SIGTERM terminates it at once.
  public var drainsOnSigterm = true
  /// The time that running calls get after SIGTERM.
  public var grace = Duration.seconds(10)
  #if !hasFeature(Embedded)
    /// Runs before the first call. If it throws, the skill is not served.
    public var onStart: (@Sendable () async throws -> Void)?
    /// Runs after the last handler, unless `onStart` has thrown.
    public var onStop: (@Sendable () async -> Void)?
  #endif
  /// The program gets the last turns of the calls that have not succeeded.
  package var hasAbortHook: Bool = false
  /// The program claims each lease, says when its handler has ended, and takes heartbeats.
  package var isSupervised = false
  package var logsStallsToStderr = false
  /// False for a Swift handler that logs its errors itself.
  package var logsHandlerErrors = true
  /// Describes the program's checks of requests beside `inputSchema`, for the worker's release.
  package var checks = ""
  /// Bytes of a request beyond which the program refuses it; nil: it may accept any size.
  package var maxInput: Int?

  public init() {}

  package var hasLimits: Bool { rate != nil || maxRunning != nil || maxWaiting != nil }

  package func check() throws(AgentError) {
    try require(
      (1...Limits.queueSlots).contains(concurrency), "concurrency is 1 to \(Limits.queueSlots)")
    try require(attempts: attempts)
    try require(
      (0...Limits.queueSlots).contains(controlSlots),
      "a worker has 0 to \(Limits.queueSlots) control slots")
    try require(
      Limits.queueRates.contains(rate ?? 1), "rate is 0.00001 to 100000 starts per second")
    let counts = 1...Int(clamping: UInt32.max)
    try require(
      counts.contains(maxRunning ?? 1), "the limit of running calls is 1 to \(counts.upperBound)")
    try require(
      counts.contains(maxWaiting ?? 1), "the limit of waiting calls is 1 to \(counts.upperBound)")
    try require(
      Limits.queueLeaseMilliseconds.contains(UInt64(lease.wholeMilliseconds)),
      "a lease lasts 1 second to 10 minutes")
    try require(
      (Duration.zero ... .seconds(Limits.queueKeepSeconds)).contains(keep),
      "a result is stored for at most 7 days")
    try require(
      callers.count <= Limits.queueCallers,
      "a skill names at most \(Limits.queueCallers) tenants as its callers")
    try require(
      callers.allSatisfy { $0 == "*" || isOrgName($0) },
      "a skill's callers are names of tenants, or * for all; to a peer cluster it is exported")
    try require(idleLife ?? .zero >= .zero, "an idle life is not negative")
    if let attemptTimeout { try require(attemptTimeout > .zero, "an attempt timeout is above 0") }
    if let retry {
      try require(retry.factor >= 1, "a retry policy's factor is at least 1")
      try require(
        retry.initial >= .zero && retry.initial <= max(retry.maximum, .milliseconds(1)),
        "a retry policy's initial pause is between 0 and its maximum")
    }
  }
}

/// Which errors of a handler are retried, with exponential backoff. In the last attempt such an error is the call's error.
public struct RetryPolicy: Sendable {
  public var initial: Duration
  public var factor: Double
  /// The relay cuts any pause to 7 days.
  public var maximum: Duration
  #if !hasFeature(Embedded)
    public var matches: @Sendable (any Error) -> Bool = { _ in false }

    public init(
      initial: Duration = .milliseconds(250), factor: Double = 2, maximum: Duration = .seconds(30),
      on matches: @escaping @Sendable (any Error) -> Bool
    ) {
      self.init(initial: initial, factor: factor, maximum: maximum)
      self.matches = matches
    }
  #endif

  /// For a program that matches its errors itself.
  package init(initial: Duration, factor: Double, maximum: Duration) {
    self.initial = initial
    self.factor = factor
    self.maximum = maximum
  }

  /// Returns the pause after so many attempts: at least 1, as 0 asks for the queue's backoff. Jitter takes up to a fifth off, so
  /// that calls which have failed together do not return together.
  package func pauseMilliseconds(after attempts: Int, jitter: Double) -> UInt64 {
    var pause = Double(max(initial.wholeMilliseconds, 1))
    for _ in 1..<min(attempts, Int(clamping: Limits.queueAttempts.upperBound)) { pause *= factor }
    return UInt64(max(min(pause, Double(maximum.wholeMilliseconds)) * jitter, 1))
  }
}
