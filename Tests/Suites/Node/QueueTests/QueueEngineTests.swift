import Base
import ChannelMessages
import Queue
import QueueSim
import Testing

/// With other tests, this suite proves the following. A call has one result and a lease one holder, while owners fail over
/// and workers freeze, hang and crash; no call waits beside a free worker. A caller cannot read or answer others' calls.
@Suite("A skill's queue", .timeLimit(.minutes(10)))
struct QueueEngineTests {
  @Test(
    "backs off after each retry, then keeps the call as a dead letter that an operator retries"
  )
  func deadLetter() {
    var rig = Rig()
    rig.submit(1)
    rig.answer(.retry)
    rig.pass(milliseconds: 200)
    #expect(rig.attempts == [1])
    rig.pass(milliseconds: 100)
    rig.answer(.retry)
    rig.pass(milliseconds: 400)
    #expect(rig.attempts == [1, 2])
    rig.pass(milliseconds: 200)
    rig.answer(.retry)
    #expect(rig.attempts == [1, 2, 3] && rig.endings(1) == ["dead_letter"])
    #expect(rig.engine.deadLetters(atMost: 9).map(\.attempts) == [3])
    rig.engine.change(.retry(.dead), token: 1, at: rig.now)
    rig.settle()
    #expect(rig.attempts == [1, 2, 3, 4])
  }

  @Test("fails a call at its deadline, and frees it later")
  func deadline() {
    var rig = Rig(slots: 0)
    rig.submit(1, seconds: 2)
    rig.pass(milliseconds: 1_900)
    #expect(
      rig.endings(1).isEmpty && rig.engine.facts(at: rig.now).oldestWaitingMilliseconds == 1_900)
    rig.pass(milliseconds: 200)
    #expect(rig.endings(1) == ["deadline_exceeded"])
    rig.pass(milliseconds: 61_000)
    #expect(rig.engine.facts(at: rig.now).finished == 0)
  }

  @Test("lets in only the tenants that its worker names, and cuts off one that is taken out")
  func tenants() {
    var rig = Rig(slots: 0)
    rig.attach(3, "globex")
    rig.configure(callers: ["globex"])
    rig.attach(4, "globex")
    rig.attach(5, "globex", QueueRequest(kind: .open, milliseconds: 1_000, worker: 8, slots: 1))
    rig.submit(1, from: 4)
    #expect(rig.closed == [3: .forbidden, 5: .forbidden] && rig.sent[3] == nil)
    #expect(rig.sent[4]?.first?.config?.keys.map(\.wrapped) == [[]])
    rig.configure(callers: [])
    #expect(rig.closed[4] == .forbidden && rig.engine.facts(at: rig.now).waiting == 1)
    rig.engine.dismissTenants(where: { $0 == "globex" }, at: rig.now)
    rig.settle()
    #expect(rig.engine.facts(at: rig.now).waiting == 0)
  }

  @Test("tells a submitter at once that a restore has lost the end of its request")
  func restoredInUpload() {
    var rig = Rig()
    rig.submit(1) { $0.piece?.last = false }
    rig.attach(3, "acme")
    rig.send(3, QueueRequest(kind: .follow, id: Rig.id(1), tag: 6))
    #expect(rig.endings(3).isEmpty)
    rig.attach(4, "acme")
    rig.send(4, QueueRequest(kind: .follow, id: Rig.id(1), tag: 5))
    #expect(rig.endings(4) == ["not_found"])
  }

  @Test("shows no caller another's call")
  func ownCalls() {
    var rig = Rig(slots: 0)
    rig.attach(3, "acme", agent: "eve")
    rig.submit(1)
    let id = [UInt8](repeating: 1, count: 16)
    rig.send(3, QueueRequest(kind: .follow, id: id, tag: 5))
    rig.send(3, QueueRequest(kind: .cancel, id: id))
    rig.submit(1, from: 3)
    #expect(
      rig.endings(3) == ["not_found", "conflict"] && rig.engine.facts(at: rig.now).waiting == 1)
  }

  @Test(
    "keeps an idempotency key when its caller moves to a bound API key, but not between two agents")
  func boundKeys() {
    var rig = Rig(slots: 0)
    rig.attach(3, "acme", agent: "shop")
    rig.attach(4, "acme", agent: "eve")
    for client: UInt64 in [1, 3] { rig.submit(1, from: client) { $0.keyed = true } }
    for client: UInt64 in [3, 1, 4] { rig.submit(2, from: client) { $0.keyed = true } }
    #expect(rig.endings(1).isEmpty && rig.endings(3).isEmpty && rig.endings(4) == ["conflict"])
    #expect(rig.engine.facts(at: rig.now).waiting == 2)
  }

  @Test("takes two spellings of an agent's name for two callers")
  func spellings() {
    var rig = Rig(slots: 0)
    rig.attach(3, "acme", agent: "caf\u{e9}")
    rig.attach(4, "acme", agent: "cafe\u{301}")
    rig.submit(1, from: 3)
    rig.send(4, QueueRequest(kind: .cancel, id: [UInt8](repeating: 1, count: 16)))
    #expect(rig.engine.facts(at: rig.now).waiting == 1)
  }

  @Test("refuses new calls of a full tenant, and finishes the open ones")
  func full() throws {
    var rig = Rig()
    rig.submit(1)
    rig.engine.isFull = true
    rig.submit(2)
    let lease = try #require(rig.sent[2]?.first { $0.kind == .lease })
    rig.send(
      2, QueueRequest(kind: .output, tag: lease.tag, piece: QueuePiece(data: [4], last: true)))
    #expect(rig.endings(1) == ["quota_exceeded"] && rig.sent[1]?.last?.piece?.data == [4])
  }

  @Test("says that a call is unknown only after a commit: a former owner cannot")
  func formerOwner() {
    var rig = Rig()
    rig.engine.attach(3, QueueClient(tenant: "acme"), QueueRequest(kind: .open), at: rig.now)
    rig.engine.receive(QueueRequest(kind: .follow, id: [1], tag: 5), from: 3, at: rig.now)
    #expect(!rig.engine.effects.contains { if case .send = $0 { true } else { false } })
    rig.settle()
    #expect(rig.endings(3) == ["not_found"])
  }

  @Test("gives every call one result under faults", arguments: UInt64(1)...4)
  func seeded(seed: UInt64) {
    let outcome = QueueWorld.run(seed: seed)
    #expect(outcome.violation == nil && outcome.results > 2)
  }
}
