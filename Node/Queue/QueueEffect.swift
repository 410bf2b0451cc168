public import Base
public import ChannelMessages
public import Rights

/// An order of a `QueueEngine` to its host. Large cases are boxed, as effects are copied from list to list.
public enum QueueEffect: Sendable {
  /// Append an entry to the log. Each is answered by `receiveCommit`, in order. After a failure the engine is discarded.
  case append(EncodedEntry)
  case send(QueueResponse, to: UInt64)
  /// The same for a response that may wait a few milliseconds for the client's next one.
  case sendSoon(QueueResponse, to: UInt64)
  /// End a client's stream. The engine has forgotten the client.
  indirect case close(UInt64, Fault)
  /// Answered by `receiveRead`.
  case read(LogRead)
  /// Discard the engine, and its further effects.
  indirect case failed(Fault)
  /// Answers `search`.
  indirect case found(token: UInt64, PagedRows)
  /// The entries before this sequence may be deleted.
  case trim(before: UInt64)
  /// An operator's change of so many calls is durable.
  case changed(token: UInt64, count: Int)
  /// A caller's erasure of its call is durable: record it in the audit log.
  indirect case erased(id: [UInt8], by: QueueClient)
  /// Tell the catalogue. The state is committed.
  indirect case report(SkillReport)
}

/// A client, as the node of its stream has authenticated it.
public struct QueueClient: Sendable, Equatable {
  public var tenant: String
  /// The name that its key is bound to; empty: none.
  public var agent: String
  /// The region of that node; empty: it has none.
  public var region: String
  /// Between that node and the queue's owner.
  public var roundTrip: Interval
  /// The agent's session, by a number that is unique on the queue's node; 0: the stream has no heartbeats.
  public var session: UInt64
  /// The client as policies judge it. Its name may be proved by a certificate, while `agent` decides which calls it owns.
  public var party: Party

  public init(
    tenant: String, agent: String = "", region: String = "", roundTrip: Interval = .seconds(0),
    session: UInt64 = 0, party: Party? = nil
  ) {
    self.tenant = tenant
    self.agent = agent
    self.region = region
    self.roundTrip = roundTrip
    self.session = session
    self.party = party ?? Party(tenant: tenant, name: agent)
  }
}

/// Bugs that a simulator plants.
public enum QueueFault: String, CaseIterable, Sendable {
  case answerBeforeCommit = "answer-before-commit"
  case renewalNotLogged = "renewal-not-logged"
  case leasesForgotten = "leases-forgotten"
  case leaseEndsWithStream = "lease-ends-with-stream"
  case trimsLiveEntries = "trims-live-entries"
  case leaseNeverExpires = "lease-never-expires"
  case silentWorkerLeased = "silent-worker-leased"
  case suspectsTogether = "suspects-together"
  case deploymentRepeatsAttempt = "deployment-repeats-attempt"
  case unseenLeaseCounted = "unseen-lease-counted"
  case firstComeFirstServed = "first-come-first-served"
  case groupsUnordered = "groups-unordered"
  case routesForgotten = "routes-forgotten"
  case addressesIgnored = "addresses-ignored"
  case lastWorkerWins = "last-worker-wins"
  case termsLeftBehind = "terms-left-behind"
  case ranksForgotten = "ranks-forgotten"
  case newOwnerUnfenced = "new-owner-unfenced"
  case renewalUnfenced = "renewal-unfenced"
  case fenceAgesFromReceipt = "fence-ages-from-receipt"
  case fenceAllowsAnyLease = "fence-allows-any-lease"
  case lostLaneTrusted = "lost-lane-trusted"
  case regionsIgnored = "regions-ignored"
  case workerTermsIgnored = "worker-terms-ignored"
  case limitsIgnored = "limits-ignored"
  case heartbeatAssumed = "heartbeat-assumed"
  case sleepsThroughTimers = "sleeps-through-timers"
  case pagesForgotten = "pages-forgotten"
  case pagedGroupsIgnored = "paged-groups-ignored"
  case walksInOneTurn = "walks-in-one-turn"
  case judgedOnlyOnce = "judged-only-once"
  case answersAnyQuestion = "answers-any-question"
  /// A call ends without the last turn that its state has asked for.
  case lastTurnsForgotten = "last-turns-forgotten"
  /// A child starts although its parent's cancellation has come first.
  case lateChildAdmitted = "late-child-admitted"
  /// A call opens again and runs before the last turn of its earlier life.
  case lastTurnOvertaken = "last-turn-overtaken"
}

/// The figures of a queue.
public struct QueueFacts: Sendable, Equatable {
  /// Events since the queue was loaded.
  public struct Totals: Sendable, AdditiveArithmetic {
    public static var zero: Self { Self() }

    public var submitted = 0
    public var completed = 0
    public var failed = 0
    public var retries = 0
    public var lostLeases = 0
    /// Splits `completed`, which counts every answer of a worker, and `failed`.
    public var outcomes = OutcomeCounts()
    /// Of each attempt: the time until its lease, and the time of its handler.
    public var waited = DurationHistogram()
    public var ran = DurationHistogram()
    public init() {}

    public static func += (sum: inout Self, more: Self) {
      sum.submitted += more.submitted
      sum.completed += more.completed
      sum.failed += more.failed
      sum.retries += more.retries
      sum.lostLeases += more.lostLeases
      sum.outcomes += more.outcomes
      sum.waited += more.waited
      sum.ran += more.ran
    }

    public static func + (first: Self, second: Self) -> Self {
      var sum = first
      sum += second
      return sum
    }

    public static func - (whole: Self, part: Self) -> Self {
      var rest = whole
      rest.submitted -= part.submitted
      rest.completed -= part.completed
      rest.failed -= part.failed
      rest.retries -= part.retries
      rest.lostLeases -= part.lostLeases
      rest.outcomes -= part.outcomes
      rest.waited -= part.waited
      rest.ran -= part.ran
      return rest
    }
  }

  /// The figures of a queue without calls and workers.
  public static let empty = QueueFacts()

  public var workers = 0
  public var slots = 0
  public var waiting = 0
  /// The calls that wait for an answer are not among the waiting ones.
  public var asking: Int = 0
  public var running = 0
  /// Results and failures that are stored for their callers.
  public var finished = 0
  public var dead = 0
  /// The jobs that can be retried, without the dead letters.
  public var failedJobs = 0
  public var openLastTurns: Int = 0
  public var failedLastTurns: Int = 0
  public var setAsideWorkers = 0
  /// 0 or 1 for one queue.
  public var pausedQueues = 0
  public var bytes = 0
  public var oldestWaitingMilliseconds: Int64 = 0
  public var totals = Totals()
}
