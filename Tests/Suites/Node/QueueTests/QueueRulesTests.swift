import Activity
import Base
import ChannelMessages
import Queue
import Testing

extension Rig {
  /// Moves the clocks in one step, and ticks once.
  fileprivate mutating func skip(seconds: Int64) {
    now = Now(monotonic: now.monotonic + .seconds(seconds), wall: now.wall + .seconds(seconds))
    pass(milliseconds: 100)
  }

  /// Sends a caller's request about a call.
  fileprivate mutating func tell(_ kind: QueueRequestKind, _ number: UInt8, tag: UInt64 = 5) {
    send(1, QueueRequest(kind: kind, id: Self.id(number), tag: tag))
  }

  fileprivate mutating func operate(_ change: QueueEngine.Change) {
    engine.change(change, token: 1, at: now)
    settle()
  }

  fileprivate mutating func stages(_ numbers: ClosedRange<UInt8>) -> [QueueStage] {
    numbers.map { status($0).stage }
  }

  /// Submits one piece of call 1, which has a key.
  fileprivate mutating func upload(_ index: UInt32, isLast: Bool = false, tag: UInt64 = 5) {
    submit(1) {
      $0.tag = tag
      $0.keyed = true
      $0.piece = QueuePiece(index: index, data: [UInt8(index)], last: isLast)
    }
  }

  fileprivate func data(sentTo client: UInt64) -> [UInt8] {
    sent[client, default: []].compactMap(\.piece).flatMap(\.data)
  }
}

@Suite("A queue's rules for callers", .timeLimit(.minutes(1)))
struct CallerRulesTests {
  private var rig = Rig()

  @Test("A result is kept from its end on, and for as long as a caller reads it")
  mutating func retention() {
    for number: UInt8 in 1...2 { rig.submit(number) { $0.keyed = true } }
    rig.skip(seconds: 100)
    for _ in 1...2 { rig.answer() }
    rig.tell(.finish, 1)
    rig.skip(seconds: 59)
    #expect(rig.stages(1...2) == [.succeeded, .succeeded])
    rig.skip(seconds: 2)
    #expect(rig.stages(1...2) == [.unspecified, .succeeded])
    rig.tell(.leave, 2)
    rig.skip(seconds: 61)
    #expect(rig.status(2).stage == .unspecified)
  }

  @Test("A result without a key stays until it is fetched, or a minute past its deadline")
  mutating func unfetched() {
    for number: UInt8 in 1...3 {
      rig.submit(number, seconds: 200)
      rig.answer()
    }
    rig.tell(.finish, 1)
    rig.tell(.cancel, 2)
    rig.tell(.leave, 3)
    rig.skip(seconds: 259)
    #expect(rig.stages(1...3) == [.unspecified, .unspecified, .succeeded])
    rig.skip(seconds: 2)
    #expect(rig.status(3).stage == .unspecified)
  }

  @Test("A cancellation of another submission leaves the call alone")
  mutating func staleCancellation() {
    rig.upload(0, isLast: true)
    rig.tell(.cancel, 1, tag: 4)
    #expect(rig.status(1).stage == .running)
    rig.tell(.cancel, 1)
    #expect(rig.endings(2) == ["cancelled"])
  }

  @Test("A reader that leaves takes no other reader of its stream along")
  mutating func twoReaders() {
    for tag: UInt64 in [5, 7] { rig.upload(0, isLast: true, tag: tag) }
    rig.tell(.leave, 1)
    rig.answer()
    #expect(rig.sent[1]?.filter { $0.kind == .data }.map(\.tag) == [7])
  }

  @Test("A request ignores a repeated piece, and fails at a gap", arguments: [false, true])
  mutating func requestPieces(hasGap: Bool) {
    for index: UInt32 in [0, 1, 0, 1] { rig.upload(index) }
    #expect(rig.sent[1]?.last?.count == 2)
    rig.upload(hasGap ? 3 : 2, isLast: true)
    #expect(rig.data(sentTo: 2) == (hasGap ? [] : [0, 1, 2]))
    #expect(rig.endings(1).contains("not_found") == hasGap)
  }

  @Test("An incomplete request gives way to another with its key")
  mutating func replacedUpload() {
    for index: UInt32 in 0...1 { rig.upload(index) }
    rig.upload(0, isLast: true, tag: 7)
    #expect(rig.endings(1) == ["conflict"])
    #expect(rig.data(sentTo: 2) == [0])
  }

  @Test("A strict key judges a long request by its last piece", arguments: [8, 9] as [UInt64])
  mutating func strictPieces(digest: UInt64) {
    rig.submit(1) {
      $0.keyed = true
      $0.digest = 8
    }
    rig.tell(.leave, 1)
    rig.answer()
    for isLast in [false, true] {
      rig.submit(1) {
        $0.tag = 7
        $0.keyed = true
        $0.strict = true
        $0.digest = isLast ? digest : 0
        $0.piece = QueuePiece(index: isLast ? 1 : 0, last: isLast)
      }
    }
    #expect(rig.endings(1) == (digest == 8 ? [] : ["key_reused"]))
    #expect(rig.data(sentTo: 1) == (digest == 8 ? [1] : []))
  }

  @Test("A full disk or tenant refuses new calls, but no stored result", arguments: [false, true])
  mutating func full(isDisk: Bool) {
    rig.upload(0, isLast: true)
    rig.answer()
    if isDisk { rig.engine.diskSpace = .critical } else { rig.engine.isFull = true }
    rig.upload(0, isLast: true, tag: 7)
    rig.submit(2)
    #expect(rig.data(sentTo: 1) == [1, 1])
    #expect(rig.endings(1) == [isDisk ? "disk_full" : "quota_exceeded"])
  }

  @Test("The long lease of an upload ends with its stream")
  mutating func uploadLease() {
    rig.attach(3, "acme", QueueRequest(kind: .open, milliseconds: 120_000, stamp: 1, caller: 33))
    rig.submit(1, from: 3)
    rig.pass(milliseconds: 17_000)
    rig.engine.detach(3, at: rig.now)
    rig.pass(milliseconds: 14_000)
    #expect(rig.status(1).stage == .running)
    rig.pass(milliseconds: 2_000)
    #expect(rig.status(1).stage == .cancelled)
  }

  @Test("A silent caller may not repeat a call that has run or has a group, also after a failover")
  mutating func lapsed() throws {
    rig.attach(3, "acme", QueueRequest(kind: .open, stamp: 1, caller: 33))
    rig.submit(1, from: 3)
    rig.submit(2)
    rig.answer(.retry)
    rig.submit(3, from: 3) {
      $0.affinity = 77
      $0.grouped = true
    }
    try rig.failOver()
    rig.pass(milliseconds: 16_000)
    #expect(rig.stages(1...3) == [.cancelled, .waiting, .cancelled])
  }

  @Test("The processes of one agent share a turn", arguments: [false, true])
  mutating func sharedTurn(isBound: Bool) {
    for id: UInt64 in 3...5 {
      let open = QueueRequest(kind: .open, share: isBound ? id : 99)
      rig.attach(id, "acme", agent: isBound ? "shop" : "", open)
      rig.submit(UInt8(id), from: id)
    }
    rig.submit(1)
    rig.answer()
    #expect(rig.order == [3, 1])
  }
}

@Suite("A queue's rules for attempts", .timeLimit(.minutes(1)))
struct AttemptRulesTests {
  @Test("The backoff stops growing at 30 seconds, and each lease has the time that is left")
  func backoff() {
    var rig = Rig(attempts: 20)
    rig.submit(1)
    for _ in 1...9 { rig.answer(.release) { $0.begun = true } }
    rig.answer(.retry)
    rig.skip(seconds: 29)
    #expect(rig.status(1).stage == .delayed)
    #expect(rig.status(1).attempt == 10)
    rig.skip(seconds: 1)
    #expect(rig.leases.last?.response.milliseconds == 569_800)
    #expect(rig.leases.last?.response.uncounted == 9)
  }

  @Test("A result ignores a repeated piece, and begins again at a gap")
  func resultPieces() {
    var rig = Rig()
    rig.submit(1)
    for index: UInt32 in [0, 0, 1, 3] {
      rig.answer { $0.piece = QueuePiece(index: index, data: [UInt8(index)]) }
    }
    #expect(rig.data(sentTo: 1) == [0, 1])
    #expect(rig.attempts == [1, 2])
  }

  @Test("A lease still expires after a part or a BEGIN", arguments: [1, 3] as [UInt32])
  func silentAfterPart(attempts: UInt32) {
    var rig = Rig(attempts: attempts)
    rig.submit(1)
    rig.answer { $0.piece?.last = false }
    rig.renewing = [:]
    rig.pass(milliseconds: 1_100)
    #expect(rig.status(1).stage == (attempts == 1 ? .deadLetter : .delayed))
  }

  @Test(
    "A status shows only the codes that a worker may give",
    arguments: ["invalid_request", "too_large", "unverified_caller", "other"])
  func codes(code: String) {
    var rig = Rig()
    rig.submit(1)
    rig.answer {
      $0.outcome = .refusal
      $0.reason = code
    }
    #expect(rig.status(1).code == (code == "other" ? "call_failed" : code))
  }

  @Test("A returning worker hears of a cancellation, and gets the lease that it has missed")
  func returningWorker() {
    var rig = Rig(slots: 3)
    for number: UInt8 in 1...3 { rig.submit(number) }
    rig.engine.detach(2, at: rig.now)
    rig.tell(.cancel, 1)
    var open = QueueRequest(
      kind: .open, milliseconds: 1_000, worker: 2, stamp: rig.stamp + 1, slots: 3, revision: 1)
    open.leases = rig.leases.prefix(2).map(\.response.tag)
    rig.attach(4, "acme", open)
    rig.configure(callers: [], by: 4)
    #expect(rig.sent[4]?.contains { $0.kind == .ended && $0.tag == open.leases[0] } == true)
    #expect(rig.order == [1, 2, 3, 3])
    #expect(rig.attempts.last == 1)
  }

  @Test("An affinity key waits for a cancelled handler, but not for a drain", arguments: [0, 1])
  func busyRoute(lingering: Int) {
    var rig = Rig()
    rig.submit(1) { $0.affinity = 77 }
    rig.answer()
    rig.addWorker(3)
    rig.send(2, QueueRequest(kind: .renew, stamp: rig.stamp, lingering: UInt32(lingering)))
    rig.submit(2) { $0.affinity = 77 }
    #expect(rig.holders == (lingering == 0 ? [2, 3] : [2]))
  }

  @Test("A dead letter outlasts its caller and its deadline, for a week")
  func deadLetterLife() throws {
    var rig = Rig()
    rig.submit(1)
    rig.answer(.reject)
    rig.tell(.finish, 1)
    // A running engine would step through a week of ticks.
    rig.now.wall = rig.now.wall + .seconds(7 * 86_400 - 2)
    try rig.failOver()
    rig.skip(seconds: 1)
    #expect(rig.status(1).stage == .deadLetter)
    rig.skip(seconds: 2)
    #expect(rig.status(1).stage == .unspecified)
  }

  @Test("A retried dead letter has an hour and all its attempts, without its caller")
  func revival() {
    var rig = Rig(attempts: 2)
    rig.attach(3, "acme", QueueRequest(kind: .open, stamp: 1, caller: 33))
    rig.submit(1, from: 3)
    rig.answer(.reject)
    rig.operate(.retry(.dead))
    #expect(rig.leases.last?.response.milliseconds == 3_600_000)
    rig.answer(.retry)
    rig.pass(milliseconds: 16_000)
    #expect(rig.status(1).stage == .running)
    #expect(rig.attempts == [1, 2, 3])
  }

  @Test("A retried dead letter is the last of its group, also after a failover")
  func revivalInGroup() throws {
    var rig = Rig(slots: 4)
    for number: UInt8 in 1...3 {
      rig.submit(number) {
        $0.affinity = 77
        $0.grouped = true
      }
    }
    rig.answer(.reject)
    rig.operate(.retry(.dead))
    try rig.failOver()
    rig.addWorker(2, slots: 4)
    for _ in 1...2 { rig.answer() }
    #expect(rig.order == [1, 2, 3, 1])
  }

  @Test("An operator's change affects only the named call, and only in the right state")
  func purge() {
    var rig = Rig()
    for number: UInt8 in 1...5 { rig.submit(number) }
    for _ in 1...2 { rig.answer(.reject) }
    for number: UInt8 in [1, 3, 5, 9] {
      rig.operate(.purge(JobSelection([.dead], id: Rig.id(number))))
    }
    rig.operate(.purge(JobSelection([.waiting], id: Rig.id(4))))
    #expect(rig.stages(1...5) == [.unspecified, .deadLetter, .running, .cancelled, .waiting])
    rig.operate(.purge(.waiting))
    #expect(rig.stages(2...5) == [.deadLetter, .running, .cancelled, .cancelled])
  }

  @Test("A queue with a stored result is not idle")
  func idle() {
    var rig = Rig()
    rig.upload(0, isLast: true)
    rig.answer()
    rig.send(1, QueueRequest(kind: .finish, id: Rig.id(1), tag: 5))
    for id: UInt64 in 1...2 { rig.engine.detach(id, at: rig.now) }
    rig.renewing = [:]
    rig.settle()
    #expect(!rig.engine.isIdle)
    rig.skip(seconds: 61)
    #expect(rig.engine.isIdle)
  }
}
