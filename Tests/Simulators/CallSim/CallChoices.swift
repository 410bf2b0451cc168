package import Base
import Seeded

/// The options of one call, and what its program does with it.
package struct CallChoices {
  package var timeout = Interval.minutes(30)
  package var isKeyed = false
  var wait: Interval?
  /// How long a reader waits for the result of a stored call; nil: until the call ends.
  private(set) var readerWait: Interval?
  package var delay = Interval.seconds(0)
  var affinity: UInt64 = 0
  package internal(set) var isGrouped = false
  /// Once the call is stored, the program tries another request under its key.
  var isStrict = false
  /// The handler calls its own skill, and waits for that call.
  var nests = false
  /// The result has a part for each piece of the request.
  package var streams = false
  /// The result then goes on with enough small parts for the bundles of a job.
  private(set) var hasTokens = false
  /// The program waits only until the request is stored, and fetches the result so much later.
  package var fetchesAfter: Interval?
  /// A second reader follows the stored call.
  var isFollowed = false
  /// The program asks for the status while the call is open, and after its end.
  var asksStatus = false
  package var cancelsAfter: Interval?
  /// So long after the result, the program calls again with the same key.
  var repeatsAfter: Interval?
  /// The caller's own limit.
  package var attempts: UInt32?
  var reportsLoss = false
  /// The pieces of the request.
  package var pieces = 1
  package var pieceBytes = 0...3_000
  /// The handler saves states between its parts.
  private(set) var saves: Bool = false
  /// The call's first state has two pieces.
  private(set) var hasLargeState: Bool = false
  /// The number of questions that the handler asks. Each reader answers them.
  private(set) var questions: Int = 0
  /// Each answer has a rival, which names the call by its key.
  private(set) var hasRivalAnswers: Bool = false
  /// A further reader takes the stored call's events, and each start of the handler yields other parts.
  private(set) var hasEvents: Bool = false
  /// The reader of the events often stops, and later goes on from its cursor.
  private(set) var usesCursors: Bool = false
  /// The call names one of the latest workers, which may be gone.
  private(set) var isAddressed: Bool = false
  private(set) var reportsWorker: Bool = false
  private(set) var isControl: Bool = false

  /// A call without further options.
  package init(isKeyed: Bool = false) { self.isKeyed = isKeyed }

  /// `caller`: its number. No two callers have an affinity key in common.
  package init(drawnFrom mix: OptionMix, caller: UInt64) {
    func time(upTo milliseconds: Int) -> Interval {
      .milliseconds(
        Int64(mix.random.within(1...mix.random.pick([100, milliseconds, milliseconds]))))
    }
    if mix.draws(.timeout, oneIn: 4) { timeout = time(upTo: 8_000) }
    if mix.draws(.wait, oneIn: 4) { wait = time(upTo: 4_000) }
    if mix.draws(.delay, oneIn: 6) { delay = time(upTo: 3_000) }
    isGrouped = mix.draws(.group, oneIn: 3)
    if isGrouped || mix.draws(.affinity, oneIn: 3) {
      affinity = caller * 4 + (isGrouped ? 0 : 2) + UInt64(mix.random.below(2))
    }
    nests = mix.draws(.parent, oneIn: 6)
    streams = mix.draws(.stream, oneIn: 2)
    if mix.draws(.cancel, oneIn: 6) { cancelsAfter = time(upTo: 3_000) }
    isStrict = mix.draws(.strictKey, oneIn: 6)
    if mix.draws(.submit, oneIn: 5) { fetchesAfter = time(upTo: 6_000) }
    isFollowed = mix.draws(.follow, oneIn: 6)
    asksStatus = mix.draws(.status, oneIn: 6)
    isKeyed = mix.draws(.idempotencyKey, oneIn: 3)
    if isKeyed, mix.random.oneIn(2) { repeatsAfter = time(upTo: 3_000) }
    // A handle names its call by a key.
    if isStrict || fetchesAfter != nil || isFollowed || asksStatus { isKeyed = true }
    if mix.draws(.callAttempts, oneIn: 4) { attempts = mix.random.pick([1, 1, 2, 6]) }
    reportsLoss = mix.draws(.reportsLoss, oneIn: 2)
    if mix.random.oneIn(4) { pieces = mix.random.within(2...4) }
    if mix.draws(.largePayload, oneIn: 6) { pieceBytes = 0...50_000 }
    if mix.draws(.maxInput, oneIn: 12) {
      pieces = 3
      pieceBytes = 25_000...50_000
    }
    drawConversation(from: mix)
    hasTokens = streams && isKeyed && mix.random.oneIn(3)
    isAddressed = mix.draws(.worker, oneIn: 5)
    // A question would address the call, and the audits know only the addresses that calls are submitted with.
    reportsWorker = mix.draws(.reportsWorker, oneIn: 3) && questions == 0
    isControl = mix.draws(.isControl, oneIn: 4)
  }

  private mutating func drawConversation(from mix: OptionMix) {
    hasLargeState = mix.draws(.largeState, oneIn: 100)
    saves = mix.draws(.save, oneIn: 2) || hasLargeState
    usesCursors = mix.draws(.after, oneIn: 6)
    hasEvents = mix.draws(.events, oneIn: 12) || usesCursors
    if hasEvents { streams = true }
    // A parked call that has lost its readers holds its group until its deadline, which an operator's retry extends.
    if !isGrouped || !mix.includes(.retryJobs) {
      hasRivalAnswers = mix.draws(.answer, oneIn: 6)
      if mix.draws(.answersQuestions, oneIn: 5) || hasRivalAnswers {
        questions = mix.random.within(1...3)
      }
    }
    if isGrouped, questions > 0 { timeout = min(timeout, .seconds(20)) }
    if hasEvents || hasRivalAnswers { isKeyed = true }
  }

  package mutating func join(group: UInt64) {
    affinity = group
    isGrouped = true
  }

  /// Ends the program's interest in the call after this time, whatever the queue does.
  package mutating func limitWaits(to limit: Interval) {
    timeout = min(timeout, limit)
    readerWait = limit
  }
}
