package import AgentBase
import Base

/// A call as its program has ordered it.
package struct CallOrder: Sendable {
  package enum Mode: UInt8, Sendable {
    /// The program gathers the whole result, and can start over.
    case collect
    /// It uses each piece as it comes.
    case stream
    /// It waits only until the request is stored.
    case submit
    /// The program follows a call, uses each piece as it comes with its cursor, and can start over.
    case events
  }
  /// All but `start` concern calls that were made before.
  package enum Purpose: Sendable {
    case start, follow, status, cancel, erase, answer, list

    var cancels: Bool { self == .cancel || self == .erase }
  }

  struct Answer: Sendable {
    let question: String
    let json: [UInt8]
    /// The open handle that has got the question; 0: the call is named by its idempotency key.
    let call: Int64
    /// The user who answers.
    let user: String?
  }

  package var options: CallOptions
  package var mode: Mode
  /// The handle of the lease whose handler makes the call; 0: none.
  package var parent: Int64 = 0
  /// The call is a child of `parent`, with the key and the user from the event `child`.
  package var isChild: Bool = false
  /// As in `CallPlan`.
  package var reportsLoss = false
  /// As in `CallPlan`.
  package var replays: Bool = false
  /// The handler may ask. Otherwise its question fails the call.
  package var answersQuestions: Bool = false
  /// The event `worker` precedes each attempt's pieces.
  package var reportsWorker: Bool = false
  /// In the mode `events`: the cursor of the last piece that the program has.
  package var after: String?
  var answer: Answer?
  var selection: JobSelection?
  /// A cancellation for a parent that has ended: that parent's life.
  var endedLife: UInt64 = 0
  var purpose = Purpose.start
  var wantsSecret = false

  package init(_ options: CallOptions, _ mode: Mode) {
    self.options = options
    self.mode = mode
  }

  /// `user`: whose own the key is.
  package init(
    _ purpose: Purpose, key: String, user: String? = nil, wait: Duration?, mode: Mode = .collect
  ) {
    self.init(CallOptions(idempotencyKey: key, wait: wait, user: user, isPerUser: true), mode)
    self.purpose = purpose
  }

  /// Asks for one page of the agent's jobs, or of one user's. The event `jobs` answers.
  package init(listing selection: JobSelection, user: String?, wait: Duration?) {
    self.init(CallOptions(wait: wait, user: user), .collect)
    purpose = .list
    self.selection = selection
  }

  /// Answers a question of the call with this key, or else of the open handle `call`. The event `accepted` confirms the answer.
  package init(
    answering question: String, json: [UInt8], key: String?, user: String? = nil, call: Int64 = 0,
    by answerer: String? = nil, wait: Duration?
  ) {
    self.init(CallOptions(idempotencyKey: key, wait: wait, user: user, isPerUser: true), .submit)
    purpose = .answer
    answer = Answer(
      question: question, json: json, call: key == nil ? call : 0, user: answerer ?? user)
  }

  func check() throws(AgentError) {
    try options.check()
    try require(mode != .events || purpose == .follow, "only a followed call has cursors")
    try require(after == nil || mode == .events, "a cursor requires the mode EVENTS")
    try selection?.check()
    guard let answer else { return }
    if let user = answer.user { try require(UserName.isValid(user), UserName.rule) }
    try require(!answer.json.isEmpty, "an answer is a JSON value")
    guard answer.json.count <= Limits.queuePieceBytes else {
      throw AgentError(
        .runtime, "too_large", "an answer has at most \(Limits.queuePieceBytes) bytes")
    }
  }
}

/// A call as its worker gets it.
package struct CallFacts: Sendable {
  package var id: String
  package var caller: Caller
  package var attempt: Int
  package var timeout: Duration
  package var trace: TraceContext
  package var isLastAttempt: Bool
  package var affinity: String?
  package var group: String?
  package var resumption: Resumption = Resumption()
  package var canAsk: Bool = false
  package var canSave: Bool = false
  /// The address of this hub.
  package var worker: String = ""
  package var isControl: Bool = false
  /// The lease is the last turn of a call that has ended with this code; nil: it is an attempt.
  package var abortCode: String?
}

/// A handler's request for a child.
package struct ChildOrder: Sendable {
  package enum Name: Sendable {
    /// The child's key derives from the run and this name.
    case derived(String)
    /// The program has its own key, which belongs to no user.
    case key(String)
  }

  /// The handle of the handler's lease.
  package let parent: Int64
  package let skill: String
  package let name: Name
  /// nil: the parent's user, if the three agents are of one tenant. Empty: none.
  package let user: String?
  /// An earlier attempt has submitted the job without a record of it.
  package var isStored: Bool = false

  package init(of parent: Int64, skill: String, _ name: Name, user: String?) {
    self.parent = parent
    self.skill = skill
    self.name = name
    self.user = user
  }
}

/// A child that its parent's state has. The program submits it under this key, or only follows it.
package struct ChildFacts: Sendable {
  package let key: String
  package let user: String?
  package let isPerUser: Bool
  package let isStored: Bool
}

/// An order of the program for a handle. It numbers its calls, probes and workers from 1; leases have negative numbers.
package enum SkillCommand: Sendable {
  // The large payloads are boxed, so that the frequent commands stay small.
  indirect case call(String, CallOrder)
  /// Answered by `queue`. With a key it cancels that call first.
  case probe(String, cancelling: String?, timeout: Duration)
  indirect case serve(String, ServeOptions)
  /// The next piece of a call's request, or of a lease's result.
  /// `isError`: the result reports a failure in a protocol of its own, so the relay counts the call as failed.
  case add(Piece, isError: Bool = false)
  /// The program is done with a piece that it got.
  case take
  /// Gives up a call, gives back a lease, or stops a worker after this time.
  case end(after: Duration)
  /// `after` 0: the backoff.
  case retry(after: Duration, counts: Bool, pausesSkill: Bool)
  /// Ends a lease with a failure's piece, or with a retry if that is allowed and an attempt is left.
  case fail(Piece, isRetryable: Bool)
  /// Ends a lease whose request has failed a check. No handler has seen it, so another release may accept it.
  case refuse(Piece)
  case progress(Piece)
  /// Saves a lease's state, and with it the result so far. The event `saved` confirms it.
  case save(Payload?)
  /// Ends a lease with a question, which is a JSON value.
  indirect case ask(String, schema: String?, state: Payload?)
  /// Ends a lease with the question of the child that has this key. The child gets the answer.
  indirect case askForChild(key: String, Question)
  /// Records a child in its parent's state. The event `child` answers.
  indirect case child(ChildOrder)
  /// The hub's own command: passes `child` on to the lease. `reply`: the handle of that command.
  indirect case addChild(ChildOrder, reply: Int64)
  /// Has a worker take only the calls that are addressed to it.
  case retire
  /// Changes the number of calls that a worker takes at a time.
  case resize(concurrency: Int)
  /// The hub's own command: sends the pieces that a lease's `ResultBundler` holds, if they are due.
  case releaseBundle
}

/// A word to the program about a handle. The last one is `failed`, `accepted`, `queue`, `status`, `cancelled`, `stopped`,
/// `child`, `jobs`, or a call's last piece. `stopped` for handle 0: the agent is closed, and no event follows.
package enum SkillEvent: Sendable {
  /// `callID`: with the first piece of a call's result, for the errors that the program finds in the result.
  /// `cursor`: in the mode `events`, unless the payload goes on.
  case piece(Piece, callID: String? = nil, cursor: String? = nil)
  /// So many further pieces that the program added are stored. It should not run more than 4 MiB ahead.
  case stored(pieces: Int)
  /// The result begins again.
  case restart
  case accepted(callID: String)
  /// The call waits for an answer. Each question comes once.
  indirect case question(Question)
  /// The address of the worker whose pieces follow.
  case worker(String)
  /// The oldest unconfirmed state of a lease is durable.
  case saved
  indirect case failed(AgentError)
  /// `addresses` has a 0 for each worker without an address.
  case queue(exists: Bool, workers: Int, addresses: [UInt64] = [])
  case serving(fingerprint: String)
  /// A worker has a new lease, with this handle. Its first piece follows.
  indirect case call(Int64, CallFacts)
  case stopped
  indirect case status(CallStatus)
  case cancelled(wasFound: Bool)
  indirect case child(ChildFacts)
  /// `nextPageToken` nil: no page follows.
  indirect case jobs([ListedJob], nextPageToken: String?)
  /// For handle 0. The program answers with `SkillHub.noteProgramRuns`.
  case heartbeat
}
