// Bounds of the work queues of skills.
extension Limits {
  /// Bytes of a request or a result in one piece; larger ones are split. A sealed piece may be `queuePieceSlack` larger.
  public static let queuePieceBytes = 1 << 20
  public static let queuePieceSlack = 64 << 10
  /// Bytes of a request, and of a result, with `queuePieceCost` for each piece; more: `too_large`.
  public static let queueCallBytes = 1 << 30
  public static let queuePieceCost = 256
  /// A handler's saved state, and the pieces of its sealed form, which may also have an answer or a schema.
  public static let queueStateBytes: Int = 16 << 20
  public static let queueStatePieces: Int = 18
  /// The bytes that name a question at the start of its piece, and of its answer's.
  public static let queueQuestionNameBytes: Int = 8
  /// Bytes of a job's sealed key and user. A job with a longer key is in no list.
  public static let queueLabelBytes: Int = 2 << 10
  /// Jobs in one page of a caller's list.
  public static let queueJobsOfPage: ClosedRange<Int> = 1...200
  /// Open calls of one queue, and the bytes of all its calls, results included; more: `quota_exceeded`. Another tenant may have
  /// a quarter of either.
  public static let queueCalls = 10_000_000
  public static let queueBytes = 16 << 30
  /// Names of one tenant on one loop that callers wait for and that no worker has served; more: `quota_exceeded`.
  public static let queuesOfTenant = 16_384
  /// Bytes of one call that are on their way to a reader, or unread there; beyond, the relay waits for credit.
  public static let queueCallWindow = 4 << 20
  /// Bytes on their way in either direction of one stream. A client that sends three times as much is disconnected.
  public static let queueStreamWindow = 8 << 20
  /// Bytes of pieces that a queue keeps in memory, for at most so many seconds; others are read from the disk when needed.
  public static let queueCacheBytes = 8 << 20
  public static let queueCacheSeconds: Int64 = 2
  /// Bytes of finished calls that a queue's log may keep beyond the size of its open ones.
  public static let queueSlackBytes = 16 << 10
  /// Milliseconds of a lease.
  public static let queueLeaseMilliseconds: ClosedRange<UInt64> = 1_000...600_000
  /// The revision of the queue protocol that this version speaks.
  public static let queueRevision: UInt32 = 6
  /// Milliseconds without a renewal after which a worker gets no calls; half of its lease if that is less. A worker renews five
  /// times in a lease, and at least every 2 seconds.
  public static let queueSilenceMilliseconds: Int64 = 5_000
  /// Milliseconds of silence after which a caller's calls without an idempotency key are cancelled. The second value holds
  /// while the caller sends large pieces, as its renewals wait behind them.
  public static let queueCallerLeaseMilliseconds: UInt64 = 15_000
  public static let queueUploadLeaseMilliseconds: UInt64 = 120_000
  /// Seconds for which a call whose worker has vanished waits for a worker without such a call; then it may share one.
  public static let queueApartSeconds: Int64 = 10
  /// Affinity keys and groups whose workers a queue remembers, for at least so many seconds after their last use. Beyond,
  /// it forgets a key that has not been used lately.
  public static let queueRoutes = 100_000
  public static let queueRouteSeconds: Int64 = 86_400
  /// Bytes of a handler's sealed progress report; more: `too_large`.
  public static let queueProgressBytes = 8 << 10
  /// Milliseconds between two searches for handlers that wait for each other's slots.
  public static let queueDeadlockMilliseconds: Int64 = 500
  /// Leases of one worker at a time.
  public static let queueSlots = 4_096
  /// The addresses that a queue lists for a caller, and those of departed workers that it remembers.
  public static let queueAddresses: Int = 1_024
  /// Milliseconds for which an addressed call waits for an absent worker, or that worker's lease if longer; then: `worker_gone`.
  public static let queueAbsenceMilliseconds: Int64 = 15_000
  /// The calls by which control calls may exceed `max_waiting`, and twice as many within their quota; more: `overloaded`.
  public static let queueControlBacklog: Int = 1_024
  public static let queueAttempts: ClosedRange<UInt32> = 1...100
  /// Starts per second to which a skill can be limited: from about one a day. Others: `bad_request`.
  public static let queueRates: ClosedRange<Double> = 0.000_01...100_000
  /// Seconds for which a handler can pause its skill; a longer pause is cut.
  public static let queueThrottleSeconds: Int64 = 3_600
  /// Milliseconds before the second attempt; each further pause is twice as long, up to the upper bound.
  public static let queueBackoffMilliseconds: ClosedRange<Int64> = 250...30_000
  /// Seconds to a call's deadline, for which a keyed result is stored, and for which a dead letter is: 7 days at most.
  public static let queueKeepSeconds: Int64 = 7 * 86_400
  /// Seconds past its deadline for which a result without an idempotency key waits for its caller.
  public static let queueGraceSeconds: Int64 = 60
  /// Seconds to the new deadline of a retried call, unless its caller gave it longer.
  public static let queueRetrySeconds: Int64 = 3_600
  /// Keys of a queue; beyond, it rotates none until calls with old keys have ended.
  public static let queueKeys = 64
  /// Bytes of the certificate and signature that come with a queue key; more: `bad_request`.
  public static let queueEndorsementBytes = 4 << 10
  /// Tenants that a queue names as its callers.
  public static let queueCallers = 256
  /// Bytes of the reason that a worker gives for a retry; the rest is cut.
  public static let queueReasonBytes = 256
  /// Requests of one client between two commits; more: `rate_limited`.
  public static let queueUnansweredRequests = 200_000
  /// Bytes of requests that wait while a queue's log is read; more: `unavailable`.
  public static let queueLoadingBytes = 64 << 20
  /// Seconds until a queue that has failed is loaded again without a client asking.
  public static let queueReloadSeconds: Int64 = 5
  /// Queues in one list for operators, and dead letters in the view of one queue.
  public static let queueListRows = 1_000
  /// Milliseconds between the ticks of queues: the precision of deadlines and leases.
  public static let queueTickMilliseconds: Int64 = 100
}
