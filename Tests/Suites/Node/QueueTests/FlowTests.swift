import Base
import Calls
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. A stream reports a retry that differs from the parts already read, and
/// a slow reader holds up only its own handler.
@Suite("The entries and the pace of a call", .timeLimit(.minutes(1)))
struct FlowTests {
  private let start = Instant.zero + .seconds(1)

  @Test("A call that is leased at once has one entry, which a new owner reads")
  func sharedEntry() throws {
    var rig = Rig()
    let before = rig.log.count
    rig.submit(1)
    #expect(rig.order == [1] && rig.log.count == before + 1)
    let bytes = rig.engine.facts(at: rig.now).bytes
    try rig.failOver()
    #expect(rig.status(1).stage == .running && rig.engine.facts(at: rig.now).bytes >= bytes)
    rig.addWorker(3)
    rig.pass(milliseconds: 3_000)
    #expect(rig.holders == [2, 3] && rig.leases.last?.response.piece?.data == [1])
  }

  @Test("The worker hears of a slow reader, unless the call has a key", arguments: [false, true])
  func slowReader(isKeyed: Bool) {
    var rig = Rig()
    rig.submit(1) { $0.keyed = isKeyed }
    let data = [UInt8](repeating: 0, count: Limits.queuePieceBytes)
    for index in 0..<UInt32(6) {
      rig.answer { $0.piece = QueuePiece(index: index, data: data) }
      #expect(rig.sent[2]?.last?.readerBehind == (index >= 4 && !isKeyed))
    }
    rig.send(1, QueueRequest(kind: .read, id: Rig.id(1), tag: 5, bytes: 4 << 20))
    #expect(rig.sent[2]?.last?.readerBehind == false && rig.sent[2]?.last?.count == 6)
  }

  @Test("A handler waits for its reader until", arguments: ["read", "reopened", "drain", "late"])
  func waitingHandler(end: String) {
    var engine = WorkerEngine(QueueName("acme/echo")!, id: 9, leaseMilliseconds: 10_000, slots: 1)
    func stored(after seconds: Int64) -> [Int] {
      engine.receiveTick(at: start + .seconds(seconds))
      return engine.events.compactMap { if case .stored(_, let count) = $0 { count } else { nil } }
    }
    engine.receiveOpened(at: start)
    let lease = QueueResponse(
      kind: .lease, tag: 1, piece: QueuePiece(last: true), stamp: UInt64(start.nanoseconds),
      milliseconds: 8_000)
    engine.receive(lease, at: start)
    for _ in 0..<2 { engine.add([0], isLast: false, to: 1) }
    engine.flush(at: start)
    engine.receive(QueueResponse(kind: .stored, tag: 1, count: 2, readerBehind: true), at: start)
    #expect(stored(after: 0).isEmpty)
    switch end {
    case "read": engine.receive(QueueResponse(kind: .stored, tag: 1, count: 2), at: start)
    case "reopened": engine.receiveOpened(at: start)
    case "drain": engine.drain(at: start)
    default: #expect(stored(after: 3).isEmpty)
    }
    #expect(stored(after: end == "late" ? 4 : 0) == [2])
  }

  @Test("FINISH leaves with the next request or tick", arguments: [false, true])
  func deferredFinish(pings: Bool) {
    var engine = CallerEngine(QueueName("acme/echo")!, id: 9, share: 1)
    engine.receiveOpened()
    let plan = CallPlan(id: Rig.id(1), keyID: 7, isKeyed: false, deadline: .distantFuture)
    engine.begin(5, plan, at: start)
    engine.channel.outbox = []
    engine.receive(QueueResponse(kind: .data, tag: 5, piece: QueuePiece(last: true)), at: start)
    #expect(engine.channel.outbox.isEmpty)
    if pings { engine.ping() } else { engine.receiveTick(at: start) }
    #expect(engine.channel.outbox.first?.kind == .finish)
  }
}
