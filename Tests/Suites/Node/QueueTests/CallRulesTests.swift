import Base
import CallRules
import ChannelMessages
import Testing

@Suite("A call's budget of attempts") struct AttemptBudgetTests {
  struct Row {
    let end: LeaseEnd
    let counted: UInt32
    var starts: UInt32 = 1
    /// The pause under a limit of 3, in milliseconds.
    var pause: Int64 = 0
    /// The step under a limit of 1; nil: the same.
    var ifOnly: NextStep?
  }

  static let rows = [
    Row(end: .unopened, counted: 0, starts: 0),
    Row(end: .interrupted, counted: 0, ifOnly: .deadLetter),
    Row(end: .retry(pause: nil, counts: true), counted: 1, pause: 250, ifOnly: .deadLetter),
    Row(end: .retry(pause: .seconds(2), counts: false), counted: 0, pause: 2_000),
    Row(end: .vanished, counted: 1, pause: 250, ifOnly: .deadLetter),
    Row(end: .queueLost(mayHaveStarted: false), counted: 0, starts: 0),
    Row(end: .queueLost(mayHaveStarted: true), counted: 1, ifOnly: .lost),
  ]

  @Test("Each end of a first attempt has its count and its next step", arguments: rows)
  func firstAttempt(row: Row) {
    let wait = NextStep.wait(.milliseconds(row.pause))
    var ample = AttemptBudget(limit: 3).started()
    var atStrictWorker = ample
    var single = ample.lowered(to: 1)
    #expect(ample.end(row.end) == wait)
    #expect(ample.counted == row.counted && ample.starts == row.starts)
    #expect(single.end(row.end) == row.ifOnly ?? wait)
    #expect(atStrictWorker.end(row.end, onWorkerWith: 1) == row.ifOnly ?? wait)
    #expect(atStrictWorker.limit == (row.starts == 0 ? 3 : 1))
  }

  @Test("The backoff doubles until the limit, and a refill keeps the attempts' numbers")
  func lifetime() {
    var budget = AttemptBudget(limit: 3)
    for step in [NextStep.wait(.milliseconds(250)), .wait(.milliseconds(500)), .deadLetter] {
      budget = budget.started()
      #expect(budget.end(.vanished, onWorkerWith: 9) == step)
    }
    budget.refill(to: 5)
    #expect(budget.started() == AttemptBudget(limit: 5, counted: 1, starts: 4))
  }
}

@Suite("The rule for starting a call") struct StartRuleTests {
  @Test("The rule names each obstacle until that obstacle is removed")
  func obstacles() {
    let budget = AttemptBudget(limit: 3, starts: 1, wasInterrupted: true)
    var call = CallSummary(guest: "globex", budget: budget, refusedBy: [7])
    call.hold = .forbidden
    call.isAddressed = true
    call.hasState = true
    call.needsLastTurns = true
    var older: WorkerTerms = WorkerTerms(QueueConfig(maxAttempts: 1), release: 7)
    older.readsStates = false
    older.acceptsLastTurns = false
    var terms: WorkerTerms?
    var worker = WorkerCondition()
    worker.hasFreeSlot = false
    worker.isHeldBack = true
    worker.isWarmingUp = true
    worker.hasTooManySuspects = true
    var queue = QueueCondition()
    queue.isPaused = true
    queue.isThrottled = true
    queue.isAtRate = true
    queue.isAtMaxRunning = true
    let remedies: [(Obstacle, () -> Void)] = [
      (.forbidden, { call.hold = .suspended }),
      (.suspended, { call.hold = .stalePolicy }),
      (.stalePolicy, { call.hold = nil }),
      (.paused, { queue.isPaused = false }),
      (.workerAbsent, { call.isAddressed = false }),
      (.noWorker, { terms = older }),
      (.tenant, { terms?.callers = TenantSet(["globex"]) }),
      (.attempts, { terms?.attempts = 2 }),
      (.state, { call.hasState = false }),
      (.lastTurn, { call.needsLastTurns = false }),
      (.refused, { terms?.release = 8 }),
      (.throttled, { queue.isThrottled = false }),
      (.rate, { queue.isAtRate = false }),
      (.maxRunning, { call.usesControlSlot = true }),
      (
        .noControlSlot,
        {
          call.usesControlSlot = false
          queue.isAtMaxRunning = false
        }
      ),
      (.noSlot, { worker.hasFreeSlot = true }),
      (.isolated, { worker.hasTooManySuspects = false }),
      (.setAside, { worker.isHeldBack = false }),
      (.warmingUp, { worker.isWarmingUp = false }),
    ]
    for (obstacle, remove) in remedies {
      #expect(StartRule.obstacle(to: call, on: terms, worker, under: queue) == obstacle)
      remove()
    }
    #expect(StartRule.obstacle(to: call, on: terms, worker, under: queue) == nil)
    #expect(remedies.map(\.0) == Obstacle.allCases.filter { $0 < .late })
  }

  @Test("Only another tenant of the same cluster needs an entry in `callers`")
  func guests() throws {
    let name = try #require(QueueName("acme/echo"))
    #expect(["acme", "globex", "globex@peer"].map(name.guest) == [nil, "globex", nil])
  }
}

@Suite("The translation from and to revision 2") struct QueueWireTests {
  private static let spent = AttemptBudget(limit: 4, counted: 1, starts: 5, wasInterrupted: true)

  private func features(_ revision: UInt32) -> QueueFeatures {
    QueueFeatures(of: QueueResponse(revision: revision))
  }

  private func budget(of request: QueueRequest) throws -> AttemptBudget? {
    guard case .submit(let submission, _) = try CallerMessage(request) else { return nil }
    return submission.budget(within: 3)
  }

  private func end(of request: QueueRequest, revision: UInt32 = 2) throws -> LeaseEnd? {
    let message = try WorkerMessage(request, from: features(revision))
    guard case .lease(_, .end(let end, _, _), _) = message else { return nil }
    return end
  }

  @Test("A moving call states its starts to both revisions, and keeps one attempt")
  func submission() throws {
    var request = QueueRequest(kind: .submit, id: Rig.id(1), tag: 5, piece: QueuePiece(last: true))
    #expect(try budget(of: request) == AttemptBudget(limit: 3))
    request.state(Self.spent)
    #expect(try budget(of: request) == Self.spent.lowered(to: 3))
    request.budget = nil
    #expect(try budget(of: request) == AttemptBudget(limit: 3, counted: 2, starts: 5))
  }

  @Test("A response without a budget has the queue's limit")
  func responses() {
    var response = QueueResponse(attempt: 5, uncounted: 4)
    #expect(response.leaseBudget(queueLimit: 3) == AttemptBudget(limit: 3, counted: 1, starts: 5))
    #expect(
      response.returnedBudget(queueLimit: 3) == AttemptBudget(limit: 3, counted: 2, starts: 5))
    response.budget = Self.spent.message
    #expect(response.leaseBudget(queueLimit: 3) == Self.spent)
    #expect(response.returnedBudget(queueLimit: 3) == Self.spent)
  }

  @Test(
    "Only an older node gets RETRY for an interrupted only attempt", arguments: [UInt32(1), 3],
    [nil, UInt32(2), 3])
  func interruption(limit: UInt32, revision: UInt32?) throws {
    let request = QueueRequest(
      interrupting: 5, AttemptBudget(limit: limit).started(), at: revision.map(features))
    let expected: LeaseEnd =
      limit == 1 && revision != 3 ? .retry(pause: nil, counts: true) : .interrupted
    #expect(try end(of: request) == expected)
  }

  @Test("RELEASE and RETRY say how a lease has ended")
  func ends() throws {
    #expect(try end(of: QueueRequest(kind: .release)) == .unopened)
    #expect(try end(of: QueueRequest(kind: .release), revision: 0) == .interrupted)
    let retry = QueueRequest(kind: .retry, milliseconds: 70, uncounted: true)
    #expect(try end(of: retry) == .retry(pause: .milliseconds(70), counts: false))
  }

  @Test("The released sentence about an expired caller is read as its cause")
  func causes() {
    let sentence = "the caller has not renewed its lease"
    #expect(QueueResponse(reason: sentence).endCause == .callerLapsed)
    #expect(QueueCall(reason: sentence).endCause == .callerLapsed)
    #expect(QueueResponse(reason: "other words", cause: .callerLapsed).endCause == .callerLapsed)
    #expect(QueueResponse(reason: "other words").endCause == .unspecified)
  }

  @Test("A request of another role is refused")
  func roles() {
    #expect(throws: Fault.self) { try CallerMessage(QueueRequest(kind: .throttle)) }
    #expect(throws: Fault.self) { try WorkerMessage(QueueRequest(kind: .submit), from: .current) }
    #expect(throws: Fault.self) { try LaneMessage(QueueRequest(kind: .configure)) }
  }
}
