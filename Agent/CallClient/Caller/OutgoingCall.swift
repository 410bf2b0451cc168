import AgentBase
import Base
import CallCrypto
import Calls
import ChannelMessages
import Codec
import MLSCrypto

/// One call of a `SkillCaller`: its keys, and the sealing of its request for one queue at a time.
final class OutgoingCall {
  let handle: Int64
  let order: CallOrder
  let deadline: Instant
  /// The lease whose handler has made the call.
  let parent: LeaseClaim?
  /// The children of that lease, if the call is one of them.
  let siblings: LeaseChildren?
  private let begunAt: Instant
  /// Set by `identify`, as is `result`. They stay when the call moves, so another attempt can continue a stream.
  private var keys: CallKeys?
  var result: ResultReader!
  /// The latest submission.
  private var request: (chain: PieceChain, session: CallSession, lane: String?)?
  private var submission: UInt64
  private let random: RandomPool
  /// The request so far, while the call waits for a queue or may move to another.
  var unsealed: [Piece] = []
  /// Only a call with an idempotency key has one.
  private var hasher: RequestDigest?
  /// The hash of the whole request, once that is sealed.
  private(set) var digest: UInt64 = 0
  /// The digest that the queue has said to belong to the call's id; 0: none.
  var laterDigest: UInt64 = 0
  /// The program has got a piece of the result, and with it the call's id.
  var hasDelivered = false
  /// The id of the last question that the program has got.
  var question: String?

  init(
    _ handle: Int64, _ order: CallOrder, _ random: RandomPool, among siblings: LeaseChildren?,
    at now: Instant
  ) {
    self.siblings = siblings
    self.handle = handle
    self.order = order
    self.random = random
    let number: UInt64 = random.number()
    submission = ReplayGuard.submissions(beside: number | 1 << 63).lowerBound
    begunAt = now
    // A handler that is cancelled already passes nothing on, so its cleanup can make calls.
    let claim = order.parent == 0 ? nil : LeaseClaim.find(order.parent)
    parent = claim?.isLost == false ? claim : nil
    let life = order.options.delay.wholeMilliseconds + order.options.timeout.wholeMilliseconds
    let own = now + .milliseconds(min(life, Limits.queueKeepSeconds * 1_000))
    let inherited = order.options.idempotencyKey == nil || order.isChild ? parent?.deadline : nil
    deadline = order.purpose == .start ? min(own, inherited ?? own) : .distantFuture
  }

  var wait: Interval? { order.options.wait?.boundedInterval }
  var key: IdempotencyKey? { order.options.scopedKey.map(IdempotencyKey.init) }
  var wasSubmitted: Bool { request != nil }

  /// The program has asked for more time than a queue allows. A timeout of decades stands for no limit.
  var isTimeoutShortened: Bool {
    let timeout: Int64 = order.options.timeout.wholeMilliseconds
    return timeout < 1 << 40 && !order.isChild
      && timeout + order.options.delay.wholeMilliseconds > Limits.queueKeepSeconds * 1_000
  }

  func scope(in skill: QueueName) -> CallDispatcher.Scope {
    guard order.purpose == .start else { return .question }
    guard order.options.idempotencyKey == nil, order.options.group == nil,
      order.options.affinity == nil, order.options.delay <= .zero, order.mode != .submit,
      !order.wantsSecret, !order.answersQuestions
    else { return .global }
    guard let parent, parent.queue.main == skill else { return .local }
    return .nested(lane: parent.queue.lane)
  }

  /// Returns the call's keys, and prepares to read its result.
  func identify(to skill: SkillAddress, _ context: SkillContext) throws(AgentError) -> CallKeys {
    if let keys { return keys }
    let made = try context.secrets.keys(
      ofCallTo: skill, key: order.options.scopedKey, random: random)
    use(made)
    return made
  }

  /// Makes this an order about another open call. Returns false if no queue has had that call.
  func identify(as other: OutgoingCall) -> Bool {
    if let keys = other.keys { use(keys) }
    return keys != nil
  }

  private func use(_ keys: CallKeys) {
    self.keys = keys
    result = ResultReader(
      keys, mayRestart: order.mode == .collect || order.mode == .events,
      givesCursors: order.mode == .events)
  }

  /// Begins a submission, whose pieces `seal` then expects from the first on. `lane` nil: to the main queue.
  func prepare(
    _ tag: UInt64, for skill: SkillAddress, lane: String?, in session: CallSession,
    labels: JobLabels?, _ context: SkillContext
  ) throws(AgentError) -> CallPlan {
    let keys = try identify(to: skill, context)
    let options = order.options
    var plan = CallPlan(
      id: keys.id, keyID: session.keyID, isKeyed: options.idempotencyKey != nil, deadline: deadline)
    plan.wait = wait
    plan.isStrict = options.strictKey
    plan.attempts = options.attempts.map { UInt32(clamping: $0) }
    plan.reportsLoss = order.reportsLoss
    plan.replays = order.replays
    plan.address = options.address?.number ?? 0
    plan.isControl = options.isControl
    if options.delay > .zero { plan.notBefore = begunAt + options.delay.boundedInterval }
    if let user = options.user { plan.user = try context.secrets.hash(user: user, for: skill) }
    if let key = options.idempotencyKey, let labels {
      plan.owner = labels.owner
      plan.label = try labels.seal(
        JobLabel(key: key, user: options.user ?? "", isPerUser: options.keyUser != nil),
        of: keys.id, random: random)
      plan.sponsor = try sponsor(life: siblings?.life ?? 0, for: skill, context)
    }
    if let affinity = options.scopedAffinity {
      plan.affinity = try context.secrets.hash(affinity: affinity, for: skill)
      plan.isGrouped = options.group != nil
    }
    if let parent, order.mode != .submit, parent.queue.main == skill.queue, skill.cluster == nil {
      plan.parent = parent.awaitSelfCall(tag, in: lane)
    }
    let chain = PieceChain(key: session.key, id: plan.id, authentication: session.authentication)
    if wasSubmitted { submission += 1 }
    request = (chain, session, lane)
    if plan.isKeyed { hasher = RequestDigest(resultKey: keys.digestKey) }
    digest = 0
    return plan
  }

  /// `life`: of the call's parent; 0: the call is no child, or its parent's queue has no last turns.
  func sponsor(life: UInt64, for skill: SkillAddress, _ context: SkillContext) throws(AgentError)
    -> UInt64
  {
    guard life != 0, let key = order.options.idempotencyKey else { return 0 }
    return try context.secrets.sponsor(ofKey: key, life: life, for: skill)
  }

  /// Returns nil if the piece cannot be encrypted.
  func seal(_ piece: Piece, replayWindow: Duration, at now: Now) -> [UInt8]? {
    guard let session = request?.session else { return nil }
    hasher?.add(piece)
    if piece.isLast { digest = hasher?.value ?? 0 }
    let head = request?.chain.count == 0 ? encodeHead(in: session, replayWindow, at: now) : nil
    let prefix = head == nil ? [] : session.encapsulated
    return try? request?.chain.seal(piece, head: head, after: prefix, random: random)
  }

  private func encodeHead(in session: CallSession, _ replayWindow: Duration, at now: Now) -> [UInt8]
  {
    let options = order.options
    var head = session.head
    head.resultKey = keys?.resultKeys[0] ?? []
    head.wantsSecret = order.wantsSecret
    head.traceparent = options.trace.traceparent
    head.tracestate = options.trace.tracestate
    head.baggage = options.trace.baggage
    head.user = options.user ?? ""
    head.digest = digest
    head.hasNoKey = options.idempotencyKey == nil
    // A job that a handler only submits is independent of it.
    if let parent, order.mode != .submit || order.isChild { head.depth = parent.depth + 1 }
    head.affinity = options.group ?? options.affinity ?? ""
    head.grouped = options.group != nil
    head.readsBundles = true
    head.answersQuestions = order.answersQuestions
    head.address = options.address?.number ?? 0
    head.lane = head.laneField(for: request?.lane)
    head.control = options.isControl
    head.requiresAddress = order.reportsWorker || options.worker != nil
    head.submission = submission
    head.submittedUnix = now.wallSeconds
    head.deadlineUnix = head.submittedUnix + (deadline - now.monotonic).wholeSeconds + 1
    head.replayLimitUnix = head.deadlineUnix + replayWindow.boundedInterval.wholeSeconds
    return head.encoded()
  }
}
