import Base
import ChannelMessages

/// A call in a queue. `CallTable` changes its durable part, `QueueEngine` the rest.
final class Call: Hashable, Comparable {
  /// A list of pieces. `StatePieces` describes the last two, which no cursor has.
  enum Side: Int, CaseIterable { case input, output, saved, draft }

  /// A client's place in the call's request or result.
  struct Cursor {
    let client: UInt64
    let tag: UInt64
    let side: Side
    /// The name of the result that is being sent.
    var lease: UInt64 = 0
    var next = 0
    var credit = Limits.queueCallWindow
    /// The reader has named pieces that the result lacks, as after a restore. Under another name, it begins again.
    var isRewound: Bool = false
    /// The `askingStart` of the last question that the reader has got.
    var askingStart: UInt32 = 0

    var shownLease: UInt64 { isRewound ? ~lease : lease }
  }

  private static let emptyRow: QueueCall = QueueCall()

  /// Orders the calls of one run of the engine.
  let number: Int
  var row: QueueCall = Call.emptyRow
  /// Orders the calls of one caller: the time of the submission in nanoseconds, made unique.
  var arrival: Int64 = 0
  /// The newest entry on the call. If that entry has a piece, its bytes count with the piece.
  var entry = LogPlace.end
  var input = PieceList()
  var output = PieceList()
  var states: StatePieces?
  /// An incomplete last turn needs the entries of its call, which lie behind this place.
  var borrowedFloor: LogPlace = .end

  /// Its index in `ResidentCalls`; nil: the call is deleted or paged out, and this object is of no further use.
  var residentIndex: Int?
  /// The scheduler and the timers know the call.
  var isScheduled = false
  /// The line holds its calls.
  unowned var line: Line?
  var awaitsLine = false
  /// The call waits in its group's own line.
  var staysWithGroup = false
  /// The call's delay, or its pause before a retry, had not passed when the scheduler last placed it.
  var isEarly = false
  /// The number of tasks that need the call in memory.
  var pins = 0
  /// The numbers of the last checkpoint and the last walk that are done with the call.
  var checkpoint = 0
  var walk = 0
  /// The sequences of the requests that were paged in with this one, in ascending order.
  var neighbours: [UInt64] = []

  var cursors: [Cursor] = []
  /// The end of the lease.
  var holdsUntil: Instant?
  /// Its place in `CallTimers`; nil: it has no timer, or that has fired.
  var timer: (tick: Int64, index: Int)?
  /// Its place among the calls that may run.
  var ticket: ReadyCalls.Ticket?
  /// The region from which it was submitted; nil: an earlier owner has stored it.
  var region: String?
  /// Tells its entry in its group from those that it has left behind; 0: it is in no group.
  var membership = 0
  var dormancy: DormantCalls.Cause?
  /// The address under which `Addresses` lists the waiting call; 0: it does not.
  var awaitedAddress: UInt64 = 0
  /// The call would be ready, but the worker that it is addressed to is not present.
  var awaitsWorker: Bool = false
  /// The last answer of `CallRights`, and the edition of the rights that it holds for.
  var admission: (edition: Int, Admission)?
  /// The number of leases that the queue had granted when the call was found unlikely to finish; nil: it has time.
  var lateSince: Int?
  /// The releases that have refused the open call, sorted. A new owner may offer the call to them again.
  var refusedBy: [UInt64] = []
  /// The submissions that their callers will not repeat.
  var finishedTags: [UInt64] = []
  /// The running attempt; nil: there is none, or an earlier owner has begun it.
  var attempt: Attempt?
  /// The version that the worker of the latest lease has stated.
  var holderVersion = ""
  /// A call whose worker has vanished may share a worker with other such calls from this time on.
  var sharesAt: Instant?
  /// The wall clock's lead over the monotonic clock, in milliseconds, when the times in `row` were set.
  var clockOffset: Int64?
  /// The running handler's newest report. It enters the log when the attempt ends. Until then the worker repeats it to
  /// a new owner.
  var progress: [UInt8] = []
  /// For a route: a call has used it since `AffinityRoutes` last looked for one to forget.
  var wasUsed = false
  var isDirty = false
  /// The worker has heard that the caller does not keep up with the result.
  var isReaderBehind = false
  /// For a small request of one piece: its entry, and that entry's place among the engine's effects.
  var submissionEntry: (sequence: UInt64, effect: Int)?
  /// `QueueHistory` writes it.
  var trace = CallTrace(at: .zero, readyAt: .zero)

  init(number: Int) { self.number = number }

  /// The present in the terms of the times in `row`. A step of the wall clock does not move it.
  func time(_ now: Now) -> Int64 { now.monotonicMilliseconds + (clockOffset ?? now.clockOffset) }

  /// A time in `row`, on the monotonic clock. No time lies further away than the longest retention.
  func instant(_ unixMilliseconds: Int64, _ now: Now) -> Instant {
    let most = Limits.queueKeepSeconds * 1_000
    return now.monotonic + .milliseconds(min(max(unixMilliseconds &- time(now), -most), most))
  }

  subscript(side: Side) -> PieceList {
    get {
      switch side {
      case .input: input
      case .output: output
      case .saved: states?.saved ?? PieceList()
      case .draft: states?.draft ?? PieceList()
      }
    }
    _modify {
      switch side {
      case .input: yield &input
      case .output: yield &output
      case .saved, .draft:
        let lists: StatePieces = states ?? StatePieces()
        states = lists
        if side == .saved { yield &lists.saved } else { yield &lists.draft }
      }
    }
  }

  var isInGroup: Bool { membership != 0 }
  /// No entry that the call needs lies before this place.
  var floor: LogPlace {
    min(min(entry, borrowedFloor), states?.floor ?? .end, min(input.floor, output.floor))
  }
  var entryBytes: Int {
    entry.bytes + input.entryBytes + output.entryBytes + (states?.entryBytes ?? 0)
  }
  /// The bytes that all pieces count in limits.
  var cost: Int { input.cost + output.cost + (states?.cost ?? 0) }

  func sequence(ofPiece index: Int, _ side: Side) -> UInt64 {
    guard let place = self[side].places[index] else {
      invariantFailure("piece \(index) of a call is missing")
    }
    return place.sequence
  }

  func hasPiece(_ index: Int, at sequence: UInt64) -> Bool {
    Side.allCases.contains {
      index < self[$0].count && self[$0].places[index]?.sequence == sequence
    }
  }

  /// Whether the call has every piece that its newest entry counts on this side.
  func isWhole(_ side: Side) -> Bool {
    self[side].count == row.pieceCount(side) && !self[side].places.contains(nil)
  }

  var isIntact: Bool { Side.allCases.allSatisfy(isWhole) && !row.hasLostState }

  static func == (a: Call, b: Call) -> Bool { a === b }
  static func < (a: Call, b: Call) -> Bool { a.number < b.number }
  func hash(into hasher: inout Hasher) { hasher.combine(number) }
}

extension Now {
  var unixSeconds: Int64 { wall.nanoseconds / 1_000_000_000 }
  var unixMilliseconds: Int64 { wall.nanoseconds / 1_000_000 }
  var monotonicMilliseconds: Int64 { monotonic.nanoseconds / 1_000_000 }
  var clockOffset: Int64 { unixMilliseconds - monotonicMilliseconds }
}
