import Base
import ChannelMessages
import Codec
import Queue
import Testing

/// With other tests, this suite proves the following. A job's status, stream and result agree with each other and with what
/// its reader has seen.
@Suite("A job that has streamed two parts", .timeLimit(.minutes(1)))
struct PartialResultTests {
  enum Stop: CaseIterable {
    case cancel, deadline, deadLetter, purge, pause, drain, lostWorker, unbegunLease

    var ending: [String] {
      switch self {
      case .cancel, .purge: ["cancelled"]
      case .deadline: ["deadline_exceeded"]
      case .deadLetter: ["dead_letter"]
      case .pause, .drain, .lostWorker, .unbegunLease: []
      }
    }
  }

  private var rig = Rig()
  private var lastTag: UInt64 = 100

  init() {
    rig.submit(1, seconds: 20) { $0.keyed = true }
    yield(1, at: 0)
    yield(2, at: 1)
    rig.answer(.progress) { $0.progress = [9] }
    offer(slots: 0)
  }

  private mutating func yield(_ value: UInt8, at index: UInt32) {
    rig.answer { $0.piece = QueuePiece(index: index, data: .init(repeating: value, count: 20_000)) }
  }

  private mutating func offer(slots: UInt32) {
    rig.renewing[2] = slots
    rig.pass(milliseconds: 100)
  }

  private mutating func change(_ change: QueueEngine.Change) {
    rig.engine.change(change, token: 1, at: rig.now)
    rig.settle()
  }

  private mutating func stop(by stop: Stop) {
    switch stop {
    case .cancel: rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(1)))
    case .deadline: rig.pass(milliseconds: 20_200)
    case .deadLetter: rig.answer(.reject)
    case .pause: rig.answer(.retry) { $0.milliseconds = 60_000 }
    case .drain: rig.answer(.release) { $0.begun = true }
    case .purge:
      self.stop(by: .pause)
      change(.purge(.waiting))
    case .lostWorker:
      rig.renewing = [:]
      rig.pass(milliseconds: 1_500)
    case .unbegunLease:
      self.stop(by: .drain)
      offer(slots: 1)
      offer(slots: 0)
      rig.answer(.release)
    }
  }

  /// The parts and the error that a reader has got.
  private func seen(by tag: UInt64) -> [String] {
    rig.sent[1]!.filter { $0.tag == tag && $0.kind != .stored }.map { response in
      response.piece.map { "\($0.data[0])" } ?? response.code
    }
  }

  /// Attaches a new reader.
  private mutating func read(credit: UInt64 = 1 << 20) -> [String] {
    lastTag += 1
    rig.send(1, QueueRequest(kind: .follow, id: Rig.id(1), tag: lastTag, bytes: credit))
    return seen(by: lastTag)
  }

  /// Fills the log with waste, so that the job's entries are moved.
  private mutating func compact() throws {
    let end = UInt64(rig.log.count)
    rig.submit(2) { $0.piece?.data = .init(repeating: 0, count: 200_000) }
    rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(2), tag: 5))
    rig.pass(milliseconds: 3_000)
    try #require(rig.trimmed > end)
  }

  @Test("shows every reader the same, also after trimming and a failover", arguments: Stop.allCases)
  mutating func agreement(cause: Stop) throws {
    stop(by: cause)
    let wanted = ["1", "2"] + cause.ending
    #expect(seen(by: 5) == wanted)
    #expect(read() == wanted)
    try compact()
    try rig.failOver(from: rig.trimmed)
    #expect(read() == wanted)
    let status = rig.status(1)
    #expect(status.attempt == 1 && status.progress == [9])
    #expect(status.code == cause.ending.first ?? "")
  }

  @Test("stores the report in its last request, and does not copy it into each moved part")
  mutating func lastReport() throws {
    rig.answer(.reject) { $0.progress = [7] }
    let end = rig.log.count
    try compact()
    let moved = try rig.log.dropFirst(end).map { try QueueEntry(decoding: $0.1) }
    #expect(moved.filter { $0.partial != nil }.allSatisfy { $0.call?.progress == [] })
    try rig.failOver(from: rig.trimmed)
    #expect(rig.status(1).progress == [7])
  }

  @Test("gives a slow reader its parts before the error")
  mutating func slowReader() {
    #expect(read(credit: 1) == ["1"])
    stop(by: .cancel)
    rig.send(1, QueueRequest(kind: .read, id: Rig.id(1), tag: lastTag, bytes: 1 << 20))
    #expect(seen(by: lastTag) == ["1", "2", "cancelled"])
  }

  @Test("keeps them until the next attempt has a part", arguments: [false, true])
  mutating func nextAttempt(hasPart: Bool) throws {
    stop(by: .drain)
    offer(slots: 1)
    try compact()
    #expect(read() == [])
    #expect(rig.status(1).progress == [])
    if hasPart { yield(3, at: 0) }
    stop(by: .cancel)
    let wanted = (hasPart ? ["3"] : ["1", "2"]) + ["cancelled"]
    #expect(seen(by: lastTag) == wanted)
    try rig.failOver(from: rig.trimmed)
    #expect(read() == wanted)
  }

  @Test(
    "ends its readers when it is retried, purged or submitted again",
    arguments: [QueueEngine.Change.retry(.dead), .purge(.dead), nil])
  mutating func replaced(by action: QueueEngine.Change?) {
    stop(by: .deadLetter)
    #expect(read(credit: 1) == ["1"])
    if let action { change(action) } else { rig.submit(1) { $0.tag = 8 } }
    #expect(seen(by: lastTag) == ["1", "dead_letter"])
    #expect(read() == (action == .purge(.dead) ? ["not_found"] : []))
    #expect(rig.status(1).progress == [])
  }

  @Test("counts their bytes until its retention ends")
  mutating func retention() {
    stop(by: .cancel)
    rig.send(1, QueueRequest(kind: .finish, id: Rig.id(1), tag: 5))
    rig.pass(milliseconds: 59_000)
    #expect(rig.engine.facts(at: rig.now).bytes > 40_000)
    rig.pass(milliseconds: 3_000)
    #expect(rig.engine.facts(at: rig.now).bytes < 20_000)
  }

  @Test("frees them when it fails for lack of space")
  mutating func fullDisk() {
    rig.engine.diskSpace = .critical
    yield(3, at: 2)
    #expect(read() == ["dead_letter"])
  }

  @Test("goes on when an owner of 0.3.0 has dropped the moved parts")
  mutating func olderOwner() throws {
    stop(by: .drain)
    try compact()
    for (sequence, bytes) in rig.log where sequence >= rig.trimmed {
      #expect(try QueueEntry(decoding: bytes).output == nil)
    }
    try rig.editLog { $0.partial = nil }
    try rig.failOver(from: rig.trimmed)
    #expect(read() == [])
    #expect(rig.status(1).stage == .waiting)
  }
}
