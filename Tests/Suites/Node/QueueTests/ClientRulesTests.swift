import Base
import Calls
import ChannelMessages
import Testing

private let queue = QueueName("acme/echo")!
private let megabyte = [UInt8](repeating: 0, count: Limits.queuePieceBytes)

@Suite("A worker's leases over time and across streams", .timeLimit(.minutes(1)))
struct LeaseRulesTests {
  private var engine = WorkerEngine(queue, id: 9, leaseMilliseconds: 10_000, slots: 2)
  private var now = Instant.zero + .seconds(1)

  init() { engine.receiveOpened(at: now) }

  private mutating func grant(_ tag: UInt64, _ change: (inout QueueResponse) -> Void = { _ in }) {
    var lease = QueueResponse(
      kind: .lease, tag: tag, piece: QueuePiece(last: true), stamp: UInt64(now.nanoseconds),
      tenant: "acme", milliseconds: 60_000)
    change(&lease)
    engine.receive(lease, at: now)
  }

  private mutating func pass(milliseconds: Int64) {
    now = now + .milliseconds(milliseconds)
    engine.receiveTick(at: now)
    engine.flush(at: now)
  }

  private mutating func confirm(except unrenewed: [UInt64] = []) {
    let stamp = sent(.renew).last?.stamp ?? 0
    engine.receive(QueueResponse(kind: .renewed, stamp: stamp, unrenewed: unrenewed), at: now)
  }

  private mutating func reconnect() {
    engine.receiveClosed()
    engine.receiveOpened(at: now)
    engine.flush(at: now)
  }

  private func sent(_ kind: QueueRequestKind) -> [QueueRequest] {
    engine.channel.outbox.filter { $0.kind == kind }
  }

  private var started: [QueueResponse] {
    engine.events.compactMap { if case .lease(let lease) = $0 { lease } else { nil } }
  }

  private var lost: [UInt64] {
    engine.events.compactMap { if case .lost(let tag, _, _) = $0 { tag } else { nil } }
  }

  @Test("A lease ends before the relay's, counted from when its renewal was sent")
  mutating func expiry() {
    grant(1)
    grant(2)
    pass(milliseconds: 2_000)
    pass(milliseconds: 1_000)
    confirm(except: [2])
    pass(milliseconds: 6_000)
    #expect(lost.isEmpty)
    pass(milliseconds: 400)
    #expect(lost == [2])
    pass(milliseconds: 2_000)
    #expect(lost == [2, 1])
    #expect(sent(.retry).map(\.uncounted) == [false, false])
  }

  @Test("A long lease is renewed before the relay takes its worker for silent")
  mutating func longLease() {
    engine = WorkerEngine(queue, id: 9, leaseMilliseconds: 600_000, slots: 2)
    reconnect()
    pass(milliseconds: Limits.queueSilenceMilliseconds / 2)
    #expect(sent(.renew).count == 1)
  }

  @Test("A handler that starts late gets the pieces so far, and the time that is left")
  mutating func lateStart() {
    grant(1) {
      $0.asksFirst = true
      $0.piece?.last = false
    }
    for index: UInt32 in [1, 1, 2] {
      engine.receive(QueueResponse(kind: .data, tag: 1, piece: QueuePiece(index: index)), at: now)
    }
    pass(milliseconds: 700)
    engine.receive(QueueResponse(kind: .begun, tag: 1), at: now)
    let pieces = engine.events.compactMap { if case .piece(_, let one) = $0 { one } else { nil } }
    #expect(pieces.map(\.index) == [1, 2])
    #expect(started.map(\.milliseconds) == [59_300])
  }

  @Test("A call goes back if the relay ignores its credit before the handler starts")
  mutating func overrun() {
    grant(1) {
      $0.asksFirst = true
      $0.piece?.last = false
    }
    for index: UInt32 in 1...12 {
      let piece = QueuePiece(index: index, data: megabyte)
      engine.receive(QueueResponse(kind: .data, tag: 1, piece: piece), at: now)
      #expect(sent(.release).count == (index < 8 ? 0 : 1))
    }
  }

  @Test("A worker holds a bounded number of leases whose end the relay never confirms")
  mutating func unconfirmedLeases() {
    for tag: UInt64 in 1...8_200 { grant(tag) }
    #expect(engine.holds(8_194))
    #expect(!engine.holds(8_195))
  }

  @Test("A new stream continues a request, repeats a retry, and returns what has not begun")
  mutating func newStream() {
    grant(1)
    engine.giveBack(1, .retry(reason: "busy", pauseMilliseconds: 70))
    grant(2) { $0.piece?.last = false }
    grant(3) { $0.asksFirst = true }
    reconnect()
    #expect(sent(.open).first?.leases == [1, 2, 3])
    #expect(sent(.retry).map(\.milliseconds) == [70])
    #expect(sent(.follow).map(\.next) == [1])
    #expect(sent(.release).map(\.tag) == [3])
  }

  @Test("A drain lasts until the relay has confirmed it, and has stored the last result")
  mutating func drain() {
    var idle = engine
    idle.drain(at: now)
    #expect(!idle.isDrained)
    idle.receiveClosed()
    #expect(idle.isDrained)
    grant(1)
    engine.drain(at: now)
    engine.add([1], isLast: true, outcome: .error, code: "too_large", to: 1)
    confirm()
    engine.releaseAll(at: now)
    reconnect()
    #expect(sent(.output).map(\.reason) == ["too_large"])
    #expect(!engine.isDrained)
    engine.receive(QueueResponse(kind: .stored, tag: 1, count: 1), at: now)
    #expect(engine.isDrained)
  }

  @Test("A cancelled handler holds up only its own group", arguments: [0, 7] as [UInt64])
  mutating func otherGroup(group: UInt64) {
    grant(1) { $0.group = group }
    engine.receive(QueueResponse(kind: .ended, tag: 1), at: now)
    grant(2) { $0.group = 2 * group }
    #expect(started.map(\.tag) == [1, 2])
  }

  @Test("A handler that ignores its cancellation for a whole lease frees its group, not its slot")
  mutating func stuckHandler() {
    grant(1) { $0.group = 7 }
    engine.receive(QueueResponse(kind: .ended, tag: 1), at: now)
    pass(milliseconds: 8_000)
    grant(2) { $0.group = 7 }
    #expect(started.count == 1)
    pass(milliseconds: 2_000)
    #expect(started.count == 2)
    #expect(sent(.renew).map(\.lingering) == [1, 0])
    #expect(sent(.renew).map(\.slots) == [1, 1])
  }

  @Test("A call that is to run alone waits for others, but not for long", arguments: [false, true])
  mutating func alone(otherEnds: Bool) {
    grant(1)
    grant(2) { $0.alone = true }
    pass(milliseconds: 2_000)
    #expect(started.count == 1)
    if otherEnds { engine.add([], isLast: true, to: 1) }
    pass(milliseconds: otherEnds ? 0 : 500)
    #expect(started.count == 2)
  }
}

@Suite("A caller's calls over time and across streams", .timeLimit(.minutes(1)))
struct SubmissionRulesTests {
  private var engine = CallerEngine(queue, id: 9, share: 1)
  private var now = Instant.zero + .seconds(1)

  init() { reconnect() }

  private mutating func receive(_ response: QueueResponse) {
    engine.receive(response, at: now)
    engine.flush(at: now)
  }

  private mutating func reconnect(attempts: UInt32 = 3) {
    engine.receiveOpened()
    let config = QueueConfig(identity: [1], maxAttempts: attempts)
    receive(QueueResponse(kind: .config, config: config, revision: 2))
  }

  private mutating func call(
    _ tag: UInt64, pieces: [[UInt8]] = [[1]], _ change: (inout CallPlan) -> Void = { _ in }
  ) {
    var plan = CallPlan(
      id: Rig.id(UInt8(tag)), keyID: 7, isKeyed: false, deadline: now + .seconds(60))
    change(&plan)
    engine.begin(tag, plan, at: now)
    for index in pieces.indices {
      engine.add(pieces[index], isLast: index == pieces.count - 1, to: tag)
    }
    engine.flush(at: now)
  }

  private mutating func pass(milliseconds: Int64) {
    now = now + .milliseconds(milliseconds)
    engine.receiveTick(at: now)
  }

  private func sent(_ kind: QueueRequestKind) -> [QueueRequest] {
    engine.channel.outbox.filter { $0.kind == kind }
  }

  private var failures: [String] {
    engine.events.compactMap { if case .failed(_, let code, _, _) = $0 { code } else { nil } }
  }

  @Test("A new stream repeats calls in order, with what is left of their deadlines and delays")
  mutating func repetition() {
    let notBefore = now + .seconds(10)
    for tag: UInt64 in [3, 1, 4, 2] { call(tag) { $0.notBefore = notBefore } }
    for (left, delay): (UInt64, UInt64) in [(54_000, 4_000), (48_000, 0)] {
      pass(milliseconds: 6_000)
      reconnect()
      #expect(sent(.submit).map(\.tag) == [3, 1, 4, 2])
      #expect(sent(.submit).last?.milliseconds == left)
      #expect(sent(.submit).last?.delayMs == delay)
    }
  }

  @Test("A cancellation is repeated until the relay answers a later renewal")
  mutating func cancellation() {
    call(1)
    let earlier = engine.ping()
    engine.abandon(1)
    receive(QueueResponse(kind: .renewed, stamp: earlier))
    reconnect()
    #expect(sent(.cancel).map(\.tag) == [1])
    #expect(!engine.isIdle)
    receive(QueueResponse(kind: .renewed, stamp: engine.ping()))
    #expect(engine.isIdle)
  }

  @Test("A question is repeated on a new stream, unless it was given up")
  mutating func questions() {
    for tag: UInt8 in 1...2 {
      engine.inquire(UInt64(tag), .cancel(id: Rig.id(tag)), deadline: .distantFuture)
    }
    engine.abandon(1)
    reconnect()
    #expect(sent(.cancel).map(\.id) == [Rig.id(2)])
    #expect(sent(.status).map(\.tag) == [2])
  }

  @Test("A new stream continues a result where it was, without credit for unread pieces")
  mutating func continuation() throws {
    call(1)
    receive(QueueResponse(kind: .stored, tag: 1, count: .max))
    for _ in 1...2 {
      receive(QueueResponse(kind: .data, tag: 1, piece: QueuePiece(data: megabyte), lease: 8))
    }
    reconnect()
    let follow = try #require(sent(.follow).first)
    let credit = Limits.queueCallWindow - megabyte.count - Limits.queuePieceCost
    #expect([UInt64(follow.next), follow.lease, follow.bytes] == [1, 8, UInt64(credit)])
  }

  @Test("A result that is being read outlasts the deadline")
  mutating func slowReader() {
    call(1)
    receive(QueueResponse(kind: .data, tag: 1, piece: QueuePiece()))
    for _ in 1...3 { pass(milliseconds: 60_000) }
    engine.take(from: 1, at: now)
    for _ in 1...3 { pass(milliseconds: 300) }
    #expect(failures.isEmpty)
    for _ in 1...3 { pass(milliseconds: 300) }
    #expect(failures == ["deadline_exceeded"])
    #expect(sent(.cancel).map(\.tag) == [1])
  }

  @Test("A call that no handler has seen is repeated, unless it has a group or several pieces")
  mutating func lapsed() {
    reconnect(attempts: 1)
    call(1)
    call(2) { $0.isGrouped = true }
    call(3, pieces: [[1], [2]])
    engine.channel.outbox = []
    let reason = "the caller has not renewed its lease"
    for tag: UInt64 in 1...3 {
      receive(QueueResponse(kind: .ended, tag: tag, code: "not_found", reason: reason))
    }
    #expect(sent(.submit).map(\.tag) == [1])
    receive(QueueResponse(kind: .ended, tag: 1, code: "conflict"))
    #expect(failures == ["call_lost", "call_lost", "conflict"])
  }

  @Test("A large request has a window and a long lease, and gives both back when it is given up")
  mutating func largeRequest() {
    engine.channel.outbox = []
    call(1, pieces: Array(repeating: megabyte, count: 10))
    #expect(engine.channel.outbox.first?.milliseconds == Limits.queueUploadLeaseMilliseconds)
    receive(QueueResponse(kind: .stored, tag: 1, count: 1))
    reconnect()
    #expect(sent(.submit).compactMap(\.piece?.index) == Array(1...8))
    engine.abandon(1)
    call(2)
    engine.ping()
    #expect(sent(.submit).last?.tag == 2)
    #expect(sent(.renew).last?.milliseconds == Limits.queueCallerLeaseMilliseconds)
  }

  @Test("The pieces of a call that was given up still return the stream's credit")
  mutating func strayPieces() {
    for _ in 1...4 {
      receive(QueueResponse(kind: .data, tag: 1, piece: QueuePiece(data: megabyte)))
    }
    let returned = sent(.credit).map { Int($0.bytes) }.reduce(0, +)
    #expect(returned == 4 * (megabyte.count + Limits.queuePieceCost))
  }

  @Test("The rest of a request that the relay already has does not hold its source back")
  mutating func storedEarly() {
    call(1, pieces: [])
    receive(QueueResponse(kind: .stored, tag: 1, count: .max))
    engine.add([1], isLast: false, to: 1)
    #expect(engine.events.contains { if case .stored(1, pieces: 1) = $0 { true } else { false } })
  }
}
