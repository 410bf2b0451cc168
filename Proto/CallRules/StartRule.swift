package import Base
package import ChannelMessages

/// The other tenants that may call a skill.
package struct TenantSet: Hashable, Sendable {
  private let names: Set<String>

  /// `"*"` stands for all tenants.
  package init(_ callers: [String]) { names = callers.contains("*") ? ["*"] : Set(callers) }

  /// `guest`: the answer of `QueueName.guest`. `isListed`: a policy admits the caller, and an empty set follows the policy.
  package func admits(_ guest: String?, isListed: Bool) -> Bool {
    guard let guest else { return true }
    return names.contains(guest) || names.contains("*") || isListed && names.isEmpty
  }
}

extension QueueName {
  /// Returns a caller's tenant if `callers` has to list it. The skill's own tenant needs no entry, and the node of a peer's
  /// agent has checked the skill's exports.
  package func guest(_ caller: String) -> String? {
    caller == tenant || caller.utf8.contains(UInt8(ascii: "@")) ? nil : caller
  }
}

/// The facts about a waiting call that decide whether it may start.
package struct CallSummary: Sendable {
  package var guest: String?
  package var budget: AttemptBudget
  /// The releases that have refused the call, as long as another release may still accept it.
  package var refusedBy: [UInt64]
  /// The policy of the skill's tenant lists the caller.
  package var isListed: Bool
  /// The reason for which the caller's rights let no worker start the call; nil: there is none.
  package var hold: Obstacle?
  /// Only one worker may run the call.
  package var isAddressed: Bool = false
  /// The call asks for a control slot, and a worker that may run it has such slots.
  package var usesControlSlot: Bool = false
  /// A handler has saved a state, from which the call goes on.
  package var hasState: Bool = false
  /// The call is a last turn, or has asked the question of a child.
  package var needsLastTurns: Bool = false

  package init(
    guest: String?, budget: AttemptBudget, refusedBy: [UInt64] = [], isListed: Bool = false
  ) {
    self.isListed = isListed
    self.guest = guest
    self.budget = budget
    self.refusedBy = refusedBy
  }
}

/// The calls that a worker accepts. It states them to the main queue and to each lane.
package struct WorkerTerms: Hashable, Sendable {
  package var callers: TenantSet
  package var attempts: UInt32
  /// Equal for workers that refuse the same requests and callers. Those checks need the plaintext, which the queue lacks.
  package var release: UInt64
  /// As in `QueueConfig`.
  package var maxInput: UInt32
  /// False: the worker knows no policies, and returns the calls of any tenant that its `callers` omit.
  package var followsPolicy: Bool = true
  /// False: the worker would take a saved state for a part of the request.
  package var readsStates: Bool = true
  /// False: the worker knows neither last turns nor children.
  package var acceptsLastTurns: Bool = true

  package init(_ config: QueueConfig, release: UInt64 = 0) {
    callers = TenantSet(config.callers)
    attempts = config.maxAttempts
    maxInput = config.maxInput
    self.release = release
  }
}

/// One worker's state, as far as it concerns one call.
package struct WorkerCondition: Sendable {
  /// The worker has a slot of the kind that the call takes.
  package var hasFreeSlot = true
  /// The worker's latest calls have failed, another worker may do better, and no probe is due.
  package var isHeldBack = false
  package var isWarmingUp = false
  /// The call has lost a worker before, and this one runs too many such calls.
  package var hasTooManySuspects: Bool = false

  package init() {}
}

/// A queue's limits, and how far they are used up.
package struct QueueCondition: Sendable {
  package var isPaused = false
  /// A handler has paused the skill, or the skill is still speeding up after such a pause.
  package var isThrottled = false
  package var isAtRate = false
  package var isAtMaxRunning = false

  package init() {}
}

/// Why a call does not start. The cases are in the order of their checks, so a later one is nearer to a start.
package enum Obstacle: String, CaseIterable, Comparable, Sendable {
  case forbidden, suspended
  case stalePolicy = "stale_policy"
  case paused
  case workerAbsent = "worker_absent"
  case noWorker = "no_worker"
  case tenant, attempts, state
  case lastTurn = "last_turn"
  case refused, throttled, rate
  case maxRunning = "max_running"
  case noControlSlot = "no_control_slot"
  case noSlot = "no_slot"
  case isolated
  case setAside = "set_aside"
  case warmingUp = "warming_up"
  case late
  // The next cases concern the call alone, whatever the workers do.
  case incomplete, question, delay, backoff, group, fence
  case earlierLife = "earlier_life"

  package static func < (a: Self, b: Self) -> Bool {
    allCases.firstIndex(of: a)! < allCases.firstIndex(of: b)!
  }

  /// The words for a call's status, its timeout and `queue show`.
  package func reason(tenant: String) -> String {
    switch self {
    case .forbidden: "the tenant \(tenant) is no longer among the skill's callers"
    case .suspended: "the tenant \(tenant) is suspended"
    case .stalePolicy: "the queue's node has yet to get the newest policies"
    case .paused: "the queue is paused"
    case .workerAbsent: "the worker that the call is addressed to is disconnected or stalled"
    case .noWorker: "the skill has no healthy worker"
    case .tenant: "no healthy worker has the tenant \(tenant) among its callers"
    case .attempts: "no healthy worker's limit of attempts allows another start"
    case .state: "the call has a saved state, which requires a worker of version 0.4.0 or later"
    case .lastTurn: "a last turn, or a call with children, requires a worker of version 0.5.0"
    case .refused: "a worker has refused the call, which waits for a worker of another release"
    case .throttled: "a handler has paused the skill"
    case .rate: "the skill has reached its rate limit of starts per second"
    case .maxRunning: "the skill has reached its limit of running calls (max_running)"
    case .setAside: "the only free workers are held back, as their latest calls have failed"
    case .warmingUp: "the only free workers have yet to finish their first call"
    case .noControlSlot: "the control slots are in use, or the caller has its share of them"
    case .noSlot: "every worker is at its limit of concurrency"
    case .late: "the skill is overloaded, so calls with more time left go first"
    case .isolated:
      "it has lost a worker, and must run apart from other calls that may have caused that"
    case .incomplete: "the request is incomplete"
    case .question: "the call waits for an answer to its handler's question"
    case .delay: "its delay has not passed"
    case .backoff: "the pause before the next one has not passed"
    case .group: "an earlier call of its group has not ended"
    case .earlierLife: "the last turn of the earlier call with its key has not ended"
    case .fence: "its caller has yet to confirm that it still waits"
    }
  }
}

/// The one rule for starting a call (docs/internals/dispatch.md).
package enum StartRule {
  /// Returns why the call may not start on a worker; nil: it may. `terms` nil: the call has no healthy worker.
  package static func obstacle(
    to call: CallSummary, on terms: WorkerTerms?, _ worker: WorkerCondition,
    under queue: QueueCondition
  ) -> Obstacle? {
    if let hold = call.hold { return hold }
    if queue.isPaused { return .paused }
    guard let terms else { return call.isAddressed ? .workerAbsent : .noWorker }
    if let obstacle = obstacle(to: call, in: terms) { return obstacle }
    let isolation: Obstacle? = worker.hasTooManySuspects ? .isolated : nil
    if call.usesControlSlot { return worker.hasFreeSlot ? isolation : .noControlSlot }
    if queue.isThrottled { return .throttled }
    if queue.isAtRate { return .rate }
    if queue.isAtMaxRunning { return .maxRunning }
    if !worker.hasFreeSlot { return .noSlot }
    if call.isAddressed || isolation != nil { return isolation }
    if worker.isHeldBack { return .setAside }
    return worker.isWarmingUp ? .warmingUp : nil
  }

  /// The part of the rule that time does not change. A worker checks it again, against a dishonest or an older relay.
  package static func obstacle(to call: CallSummary, in terms: WorkerTerms) -> Obstacle? {
    let isListed: Bool = call.isListed && terms.followsPolicy
    if !terms.callers.admits(call.guest, isListed: isListed) { return .tenant }
    if !call.budget.allowsStart(within: terms.attempts) { return .attempts }
    if call.hasState, !terms.readsStates { return .state }
    if call.needsLastTurns, !terms.acceptsLastTurns { return .lastTurn }
    return call.refusedBy.contains(terms.release) ? .refused : nil
  }
}
