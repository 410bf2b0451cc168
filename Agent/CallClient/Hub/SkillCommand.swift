package import AgentBase

/// A call as its program has ordered it.
package struct CallOrder: Sendable {
  package enum Mode: UInt8, Sendable {
    /// The program gathers the whole result, and can start over.
    case collect
    /// It uses each piece as it comes.
    case stream
    /// It waits only until the request is stored.
    case submit
  }
  /// All but `start` concern a call that was made before, by its idempotency key.
  package enum Purpose: Sendable {
    case start, follow, status, cancel, erase

    var cancels: Bool { self == .cancel || self == .erase }
  }

  package var options: CallOptions
  package var mode: Mode
  /// The handle of the lease whose handler makes the call; 0: none.
  package var parent: Int64 = 0
  /// As in `CallPlan`.
  package var reportsLoss = false
  var purpose = Purpose.start
  var wantsSecret = false

  package init(_ options: CallOptions, _ mode: Mode) {
    self.options = options
    self.mode = mode
  }

  package init(_ purpose: Purpose, key: String, wait: Duration?, mode: Mode = .collect) {
    self.init(CallOptions(idempotencyKey: key, wait: wait), mode)
    self.purpose = purpose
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
  /// The hub's own command: sends the pieces that a lease's `ResultBundler` holds, if they are due.
  case releaseBundle
}

/// A word to the program about a handle. The last one is `failed`, `accepted`, `queue`, `status`, `cancelled`, `stopped`,
/// or a call's last piece. `stopped` for handle 0: the agent is closed, and no event follows.
package enum SkillEvent: Sendable {
  /// `callID`: with the first piece of a call's result, for the errors that the program finds in the result.
  case piece(Piece, callID: String? = nil)
  /// So many further pieces that the program added are stored. It should not run more than 4 MiB ahead.
  case stored(pieces: Int)
  /// The result begins again.
  case restart
  case accepted
  indirect case failed(AgentError)
  case queue(exists: Bool, workers: Int)
  case serving(fingerprint: String)
  /// A worker has a new lease, with this handle. Its first piece follows.
  indirect case call(Int64, CallFacts)
  case stopped
  indirect case status(CallStatus)
  case cancelled(wasFound: Bool)
  /// For handle 0. The program answers with `SkillHub.noteProgramRuns`.
  case heartbeat
}
