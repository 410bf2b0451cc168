import Activity
import AdminMessages
import Base
import ChannelMessages
import Codec
import Queue
import QueueSim
import Testing

/// Client 1 is a caller, and client 2 a present worker with one slot. A request is the call's number, and a state is 20, 21.
@Suite("The last turns of calls, their children and their ids", .timeLimit(.minutes(2)))
struct LastTurnTests {
  private var rig = Rig(named: "acme/echo")

  init() {
    addWorker(2)
    rig.attach(1, "acme", QueueRequest(kind: .open, revision: 6))
  }

  private mutating func addWorker(_ id: UInt64, revision: UInt32 = 6) {
    rig.pass(milliseconds: 100)
    rig.renewing[id] = 1
    rig.attach(
      id, "acme",
      QueueRequest(
        kind: .open, milliseconds: 1_000, worker: id, stamp: rig.stamp, slots: 1, revision: revision
      ))
    let key = QueueKey(id: 7, number: 1, publicKey: [1], signature: [1], wrapped: [1])
    let config = QueueConfig(identity: [1], keys: [key], maxAttempts: 2, keepSeconds: 60)
    rig.send(id, QueueRequest(kind: .configure, config: config, release: id))
  }

  private mutating func submit(
    tag: UInt64 = 5, digest: UInt64 = 100, seconds: UInt64 = 600, sponsor: UInt64 = 0
  ) {
    rig.submit(1, seconds: seconds) {
      $0.keyed = true
      $0.tag = tag
      $0.digest = digest
      $0.sponsor = sponsor
    }
  }

  /// Has the newest lease save a state of two pieces, and perhaps ask.
  private mutating func save(asks: Bool = true, wantsTurn: Bool = true, lapse: UInt32 = 0) {
    var pieces = [
      QueuePiece(data: [20], role: .state),
      QueuePiece(index: 1, data: [21], role: asks ? .state : .stateEnd),
    ]
    if asks {
      pieces.append(QueuePiece(index: 2, data: .init(repeating: 30, count: 8), role: .question))
    }
    pieces[pieces.count - 1].asksLastTurn = wantsTurn
    pieces[pieces.count - 1].lapseMs = lapse
    for piece in pieces { rig.answer { $0.piece = piece } }
  }

  private mutating func cancel(as tag: UInt64 = 9, sponsor: UInt64 = 0) {
    rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(1), cancellation: tag, sponsor: sponsor))
  }

  private mutating func stopWorker() {
    rig.renewing = [:]
    rig.engine.detach(2, at: rig.now)
  }

  private var turns: [QueueLastTurn] {
    rig.leases.map(\.response.lastTurn).filter { !$0.isEmpty }.compactMap {
      try? QueueLastTurn(decoding: $0)
    }
  }

  private var download: [QueuePiece] {
    guard let lease = rig.leases.last else { return [] }
    return rig.sent[lease.worker, default: []].filter { $0.tag == lease.response.tag }.compactMap(
      \.piece)
  }

  @Test("A cancelled call's turn has its state and its request, and goes to no older worker")
  mutating func cancelled() {
    submit()
    save()
    stopWorker()
    addWorker(3, revision: 5)
    cancel()
    #expect(rig.status(1).stage == .cancelled && rig.status(1).lastTurnStage == .waiting)
    #expect(turns.isEmpty && rig.engine.figures(at: rig.now).openLastTurns == 1)
    addWorker(4)
    #expect(turns.map(\.code) == ["cancelled"] && turns.first?.id == Rig.id(1))
    #expect(download.map(\.data) == [[20], [21], [1]])
    #expect(download.map(\.role) == [.state, .stateEnd, .unspecified])
    rig.answer()
    #expect(rig.status(1).lastTurnStage == .succeeded)
    #expect(rig.engine.figures(at: rig.now).openLastTurns == 0)
  }

  @Test(
    "Only a state that asks for a turn gets one, and a result can waive it",
    arguments: [(true, false), (true, true), (false, false)])
  mutating func result(wantsTurn: Bool, waives: Bool) {
    submit()
    save(asks: false, wantsTurn: wantsTurn)
    rig.answer { $0.piece = QueuePiece(index: 2, last: true, waivesLastTurn: waives) }
    #expect(turns.map(\.code) == (wantsTurn && !waives ? [""] : []))
  }

  @Test("A log that ends at any entry of a cancellation has the turn exactly if it has the end")
  mutating func cutLog() throws {
    submit()
    save()
    stopWorker()
    let start = UInt64(rig.log.count)
    cancel()
    let whole = rig
    var stages: Set<QueueStage> = []
    for end in start...UInt64(whole.log.count) {
      rig = whole
      try rig.reload(0..<end + 1)
      rig.attach(1, "acme", QueueRequest(kind: .open, revision: 6))
      addWorker(3)
      let stage = rig.status(1).stage
      stages.insert(stage)
      #expect(turns.count == (stage == .cancelled ? 1 : 0))
      if stage == .cancelled { #expect(download.map(\.data) == [[20], [21], [1]]) }
    }
    #expect(stages == [.asking, .cancelled])
  }

  @Test("A turn is attempted like a job, and an operator retries it")
  mutating func failing() {
    submit(seconds: 1)
    save()
    rig.pass(milliseconds: 1_100)
    for _ in 0..<2 {
      rig.answer(.retry)
      rig.pass(milliseconds: 600)
    }
    #expect(turns.map(\.code) == ["deadline_exceeded", "deadline_exceeded"])
    #expect(rig.status(1).lastTurnStage == .deadLetter)
    #expect(rig.engine.figures(at: rig.now).failedLastTurns == 1)
    #expect(rig.change(.retry(.dead)) == 1 && turns.count == 3)
  }

  @Test(
    "A call under the same key waits for the turn, also after the retention",
    arguments: [0, 900_000])
  mutating func successor(after milliseconds: Int) {
    submit()
    save()
    stopWorker()
    cancel()
    rig.pass(milliseconds: milliseconds)
    rig.submit(1) {
      $0.keyed = true
      $0.tag = 8
      $0.join(group: 1)
    }
    addWorker(3)
    addWorker(4)
    rig.pass(milliseconds: 3_000)
    #expect(rig.leases.count == 2 && turns.count == 1)
    #expect(rig.status(1).reason.hasSuffix("the earlier call with its key has not ended"))
    rig.answer()
    #expect(rig.leases.count == 3 && download.map(\.data) == [[1]])
    #expect(rig.leases[1].response.life == rig.leases[0].response.life)
    #expect(rig.leases[2].response.life != rig.leases[0].response.life)
  }

  @Test(
    "An operator's retry does not run a turn beside its call's next life",
    arguments: [UInt64(100), 200])
  mutating func retriedTurn(digest: UInt64) {
    submit()
    save()
    cancel()
    rig.answer(.reject)
    submit(tag: 8, digest: digest)
    addWorker(3)
    rig.change(.retry(.dead))
    #expect(turns.count == (digest == 100 ? 1 : 2))
  }

  @Test("A call and its turn that are retried together run one after the other")
  mutating func retriedTogether() {
    submit()
    save(asks: false)
    for _ in 0..<2 { rig.answer(.reject) }
    stopWorker()
    #expect(rig.change(.retry(.dead)) == 2)
    addWorker(3)
    #expect(turns.count == 2 && rig.leases.count == 3)
    rig.answer()
    #expect(rig.leases.count == 4)
  }

  @Test("A retried call that ends before it saves again has only the turn of its state")
  mutating func endedTwice() {
    submit()
    save(asks: false)
    rig.answer(.reject)
    #expect(rig.change(.retry(.dead)) == 1)
    cancel()
    #expect(rig.engine.figures(at: rig.now).openLastTurns == 1)
    #expect(rig.status(1).lastTurnStage == .running)
  }

  @Test("A state that asks for a turn goes to no older worker", arguments: [true, false])
  mutating func olderWorker(wantsTurn: Bool) {
    submit()
    save(asks: false, wantsTurn: wantsTurn)
    stopWorker()
    addWorker(3, revision: 5)
    rig.pass(milliseconds: 3_000)
    #expect(rig.holders == (wantsTurn ? [2] : [2, 3]))
  }

  @Test("A purge of the waiting calls leaves their turns")
  mutating func purged() {
    submit()
    save()
    stopWorker()
    cancel()
    #expect(rig.change(.purge(.waiting)) == 0)
    #expect(rig.status(1).lastTurnStage == .waiting)
  }

  @Test("An erased call has its turn, which leaves no request behind", arguments: [true, false])
  mutating func erased(isRejected: Bool) {
    submit()
    save()
    rig.send(1, QueueRequest(kind: .erase, id: Rig.id(1), tag: 9))
    #expect(turns.count == 1)
    if isRejected { rig.answer(.reject) } else { rig.answer { $0.outcome = .error } }
    #expect(!rig.engine.hasStoredRequests)
  }

  @Test(
    "A child that comes after its parent's cancellation is refused, but not one of a later life")
  mutating func lateChild() {
    cancel(as: 77, sponsor: 77)
    submit(sponsor: 77)
    #expect(rig.leases.isEmpty && rig.endings(1) == ["cancelled"])
    submit(tag: 8, sponsor: 78)
    cancel(as: 77, sponsor: 77)
    #expect(rig.status(1).stage == .running)
  }

  @Test("A child's question closes at the child's deadline")
  mutating func lapse() {
    submit()
    save(lapse: 2_000)
    rig.pass(milliseconds: 1_900)
    #expect(rig.status(1).stage == .asking)
    rig.pass(milliseconds: 200)
    #expect(download.map(\.data) == [[20], [21], .init(repeating: 30, count: 8), [1]])
  }

  @Test("Only another request than a key's first one has its digest in its id")
  mutating func ids() {
    for (index, digest) in [UInt64(100), 100, 200, 200, 100, 300].enumerated() {
      submit(tag: 10 + UInt64(index), digest: digest)
      #expect(rig.status(1).digest == (digest == 100 ? 0 : digest))
      cancel(as: 20 + UInt64(index))
    }
    #expect(rig.leases.map(\.response.isLaterRequest) == [false, false, true, true, false, true])
  }

  @Test("Another request under a forgotten key does not get the first one's id")
  mutating func forgottenKey() {
    submit(digest: 100)
    rig.answer()
    rig.send(1, QueueRequest(kind: .leave, id: Rig.id(1), tag: 5))
    rig.pass(milliseconds: 70_000)
    submit(tag: 8, digest: 200)
    #expect(rig.leases.map(\.response.isLaterRequest) == [false, true])
  }

  @Test("A last turn does not copy its state onto a full disk")
  mutating func fullDisk() {
    submit()
    save()
    rig.engine.diskSpace = .critical
    cancel()
    #expect(rig.engine.figures(at: rig.now).openLastTurns == 1 && turns.isEmpty)
  }

  @Test("A call that has begun waits for a release that accepts it", arguments: [true, false])
  mutating func refusal(hasBegun: Bool) {
    submit()
    rig.answer(.retry) {
      $0.uncounted = true
      $0.reason = hasBegun ? "the handler has asked for a retry" : "the worker waits for the policy"
    }
    rig.pass(milliseconds: 400)
    rig.answer { $0.outcome = .refusal }
    rig.pass(milliseconds: 1_000)
    #expect(rig.leases.count == 2 && rig.status(1).stage == (hasBegun ? .waiting : .failed))
    guard hasBegun else { return }
    #expect(rig.engine.figures(at: rig.now).obstacles.map(\.kind) == ["refused"])
    addWorker(3)
    #expect(rig.holders == [2, 2, 3])
  }

  @Test("The simulator passes, and finds its planted bug")
  func simulation() {
    #expect(ChainWorld.run(seed: 1).violation == nil)
    #expect(ChainWorld.run(seed: 1, fault: .lastTurnsForgotten).violation != nil)
  }
}
