import Activity
import Base
import ChannelMessages
import Queue
import QueueSim
import Testing

/// Client 1 is a caller of version 0.2.0, client 3 a present caller, and client 2 a present worker with one slot.
@Suite("A queue's saved states and questions", .timeLimit(.minutes(2)))
struct SavedStateTests {
  private var rig: Rig = Rig(named: "acme/echo")
  private var lastTag: UInt64 = 100

  init() {
    addWorker(2)
    rig.attach(1, "acme")
    rig.attach(3, "acme", QueueRequest(kind: .open, revision: 5))
  }

  private mutating func addWorker(_ id: UInt64) {
    rig.pass(milliseconds: 100)
    rig.renewing[id] = 1
    rig.attach(
      id, "acme",
      QueueRequest(
        kind: .open, milliseconds: 1_000, worker: id, stamp: rig.stamp, slots: 1, revision: 5))
    configure(by: id)
  }

  private mutating func configure(by id: UInt64, maxWaiting: UInt32 = 0) {
    let key: QueueKey = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])
    let config: QueueConfig = QueueConfig(
      identity: [1], keys: [key], maxAttempts: 3, keepSeconds: 60, maxWaiting: maxWaiting)
    rig.send(id, QueueRequest(kind: .configure, config: config, release: id))
  }

  /// Sends a lease's pieces from index 0. Each consists of one repeated byte.
  private mutating func send(_ pieces: [(QueueRole, UInt8)], bytes: Int = 8) {
    for (index, (role, byte)) in pieces.enumerated() {
      rig.answer {
        $0.piece = QueuePiece(
          index: UInt32(index), data: .init(repeating: byte, count: bytes), role: role)
      }
    }
  }

  /// Has a new job stream the part 10, save the state 20, and ask the question 30.
  private mutating func park(_ number: UInt8 = 1, seconds: UInt64 = 600, bytes: Int = 8) {
    rig.submit(number, from: 3, seconds: seconds) { $0.keyed = true }
    send([(.unspecified, 10), (.state, 20), (.question, 30)], bytes: bytes)
  }

  @Test("accepts the repetition of an answer after a later answer, and after the call's end")
  mutating func repeatedAnswer() {
    park()
    #expect(reply() == "")
    send([(.state, 21), (.question, 31)])
    #expect(reply(to: 31, tag: 51) == "" && reply() == "")
    rig.answer()
    rig.send(3, QueueRequest(kind: .finish, id: Rig.id(1), tag: 5))
    rig.pass(milliseconds: 130_000)
    #expect(reply() == "" && reply(tag: 52) == "not_found")
  }

  /// Returns the error code, or an empty text.
  private mutating func reply(to question: UInt8 = 30, tag: UInt64 = 50, from client: UInt64 = 3)
    -> String?
  {
    let piece: QueuePiece = QueuePiece(
      data: .init(repeating: question, count: 8) + [UInt8(tag)], role: .answer)
    rig.send(client, QueueRequest(kind: .answer, id: Rig.id(1), tag: tag, piece: piece))
    return rig.sent[client]?.last { $0.tag == tag }?.code
  }

  private func received(by client: UInt64, tag: UInt64?) -> [UInt8] {
    rig.sent[client, default: []].filter { $0.tag == tag }.compactMap { $0.piece?.data.last }
  }

  private var download: [UInt8] {
    received(by: rig.holders.last ?? 0, tag: rig.leases.last?.response.tag)
  }

  private mutating func request(_ kind: QueueRequestKind, by client: UInt64 = 3) -> [UInt8] {
    lastTag += 1
    rig.send(client, QueueRequest(kind: kind, id: Rig.id(1), tag: lastTag, bytes: 1 << 20))
    return received(by: client, tag: lastTag)
  }

  @Test("A question uses no attempt, and only its owner's first answer counts")
  mutating func firstAnswer() {
    rig.configure(callers: ["globex"])
    rig.attach(4, "globex", QueueRequest(kind: .open, revision: 5))
    rig.submit(1, from: 3) { $0.budget = QueueBudget(limit: 1) }
    send([(.unspecified, 10), (.state, 20), (.question, 30)])
    #expect(reply(from: 4) == "not_found")
    #expect(request(.status, by: 4) == [])
    #expect(reply(to: 31) == "question_closed")
    #expect([reply(tag: 51), reply(tag: 52)] == ["", "question_closed"])
    #expect(download == [20, 51, 1])
    #expect(rig.status(1).attempt == 1)
    rig.answer()
    #expect(reply(tag: 51) == "")
    #expect(received(by: 3, tag: 5) == [10, 30, 1])
  }

  @Test(
    "An attempt that ends inside a state leaves the earlier state and its parts",
    arguments: [false, true])
  mutating func halfway(isKeyed: Bool) {
    rig.submit(1, from: 3) { $0.keyed = isKeyed }
    send([(.unspecified, 10), (.state, 20), (.stateEnd, 21), (.unspecified, 11), (.state, 22)])
    rig.answer(.release) { $0.begun = true }
    #expect(download == [20, 21, 1])
    rig.answer()
    #expect(received(by: 3, tag: 5) == [10, 11, 10, 1])
  }

  @Test("A new state frees the storage of the earlier one, and an erasure that of the last")
  mutating func storage() {
    rig.submit(1, from: 3) { $0.keyed = true }
    send((1...20).map { (.stateEnd, $0) }, bytes: 200_000)
    rig.pass(milliseconds: 4_000)
    #expect(rig.engine.facts(at: rig.now).bytes < 500_000)
    _ = request(.erase)
    rig.pass(milliseconds: 4_000)
    #expect(rig.log.allSatisfy { $0.sequence < rig.trimmed || $0.bytes.count < 1_000 })
  }

  @Test(
    "Pieces that are no state fail their call",
    arguments: [[QueueRole.question], [.state, .unspecified], .init(repeating: .state, count: 19)])
  mutating func malformed(roles: [QueueRole]) {
    rig.submit(1, from: 3)
    send(roles.map { ($0, 9) })
    #expect(rig.endings(3) == [roles.count > 2 ? "too_large" : "bad_request"])
  }

  @Test("Parked calls are no backlog, and their time is no wait")
  mutating func noBacklog() {
    configure(by: 2, maxWaiting: 1)
    for number: UInt8 in 1...5 { park(number) }
    rig.pass(milliseconds: 5_000)
    rig.submit(6, from: 3)
    #expect(rig.change(.purge(.waiting)) == 0)
    #expect(reply() == "")
    let facts: QueueFacts = rig.engine.facts(at: rig.now)
    #expect([facts.asking, facts.waiting, facts.running, facts.totals.retries] == [4, 1, 1, 0])
    #expect(facts.oldestWaitingMilliseconds == 0 && rig.endings(3).isEmpty)
    #expect(rig.change(.purge(JobSelection([.asking]))) == 4)
  }

  @Test("A job that times out while it asks says so, and asks again after an operator's retry")
  mutating func timeout() {
    park(seconds: 2)
    rig.pass(milliseconds: 2_200)
    #expect(rig.status(1).reason == "the call has waited for an answer to its handler's question")
    #expect(reply() == "question_closed")
    rig.change(.retry(JobSelection([.expired])))
    #expect(request(.follow) == [10, 30])
    #expect(reply() == "")
    #expect(download == [20, 50, 1])
  }

  @Test("Older clients get neither a question nor a state")
  mutating func olderClients() {
    park()
    #expect(request(.follow, by: 1) == [10])
    #expect(rig.status(1).stage == .delayed)
    rig.renewing[2] = 0
    rig.addWorker(4)
    rig.pass(milliseconds: 200)
    #expect(reply() == "")
    #expect(rig.status(1).reason.hasSuffix("requires a worker of version 0.4.0 or later"))
    rig.submit(2, from: 3)
    addWorker(5)
    #expect(rig.holders == [2, 4, 5] && rig.order == [1, 2, 1])
  }

  @Test("A resumed call that one release refuses takes its state to another")
  mutating func refusal() {
    park()
    #expect(reply() == "")
    addWorker(4)
    rig.answer { $0.outcome = .refusal }
    #expect(rig.holders == [2, 2, 4] && download == [20, 50, 1])
  }

  @Test("The key of a job that is refused after its question does not start the job again")
  mutating func refusedKey() {
    park()
    #expect(reply() == "")
    rig.answer { $0.outcome = .refusal }
    rig.submit(1, from: 3) {
      $0.keyed = true
      $0.tag = 77
    }
    #expect(rig.order == [1, 1])
  }

  @Test("A status with a question waits for the disk and for the stream's credit")
  mutating func statusCredit() throws {
    park(bytes: 1 << 20)
    try rig.failOver()
    rig.attach(4, "acme", QueueRequest(kind: .open, revision: 5))
    for _ in 0..<Limits.queueStreamWindow >> 20 { #expect(request(.status, by: 4) == [30]) }
    #expect(request(.status, by: 4) == [])
    rig.send(4, QueueRequest(kind: .credit, bytes: 1 << 20))
    #expect(received(by: 4, tag: lastTag) == [30])
    _ = request(.status, by: 4)
    rig.engine.detach(4, at: rig.now)
    rig.settle()
    #expect(rig.engine.identity(of: 4) == nil)
  }

  @Test("A reader behind the end of a result begins again under another name")
  mutating func behindEnd() {
    rig.submit(1)
    rig.answer()
    rig.send(
      3,
      QueueRequest(
        kind: .follow, id: Rig.id(1), tag: 9, next: .max, lease: rig.leases[0].response.tag,
        bytes: 1))
    #expect(
      received(by: 3, tag: 9) == [1] && rig.sent[3]?.last?.lease != rig.leases[0].response.tag)
  }

  @Test("A call fails if an owner of 0.3.0 has trimmed its state", arguments: [false, true])
  mutating func olderOwner(hasRewrittenRow: Bool) throws {
    park()
    try rig.editLog { entry in
      entry.saved = nil
      entry.draft = nil
      guard hasRewrittenRow else { return }
      entry.call?.statePieces = 0
      entry.call?.askingStart = 0
    }
    try rig.failOver()
    #expect(rig.status(1).reason == "the saved state of the call is missing from the queue's log")
  }

  @Test("A draining lane keeps a call with a state")
  mutating func lane() {
    rig = Rig.lane()
    addWorker(2)
    rig.call(1)
    send([(.stateEnd, 20)])
    rig.engine.setIntake(.draining, at: rig.now)
    rig.answer(.release) { $0.begun = true }
    #expect(download == [20, 1] && rig.endings(1).isEmpty)
  }

  @Test(
    "States, answers and results outlast paging, compaction and failovers", arguments: UInt64(1)...3
  )
  func seeded(seed: UInt64) {
    #expect(QuestionWorld.run(seed: seed).violation == nil)
    #expect(QuestionWorld.run(seed: seed, fault: .answersAnyQuestion).violation != nil)
  }
}
