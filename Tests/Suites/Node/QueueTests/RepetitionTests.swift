import Activity
import Base
import ChannelMessages
import Queue
import Testing

@Suite("A repeated request gets its first outcome, and a cancellation is final")
struct RepetitionTests {
  private var load = LoadRig()

  private mutating func serve(keep: UInt32 = 600, outcome: QueueOutcome = .unspecified) {
    load.config.keepSeconds = keep
    load.addWorker(10) { _ in .init(outcome: outcome) }
  }

  /// Submits job 0, and returns the responses.
  @discardableResult
  private mutating func submit(tag: UInt64) -> [QueueResponse] {
    load.rig.attach(1, "acme")
    load.rig.sent[1] = []
    load.rig.submit(0) {
      $0.id = LoadRig.id(0)
      $0.tag = tag
      $0.keyed = true
    }
    return load.rig.sent[1]!.filter { $0.tag == tag }
  }

  private mutating func cancel(as cancellation: UInt64) -> QueueStage {
    load.rig.send(1, QueueRequest(kind: .cancel, id: LoadRig.id(0), cancellation: cancellation))
    load.rig.send(1, QueueRequest(kind: .status, id: LoadRig.id(0), tag: cancellation))
    return load.rig.sent[1]!.last!.stage
  }

  private mutating func failOver() throws {
    try load.rig.failOver()
    load.addWorker(11)
  }

  @Test(arguments: [UInt64(5), 8], [5_000, 200_000])
  mutating func aSubmissionOutlastsKeep(tag: UInt64, outage: Int) throws {
    serve(keep: 2)
    submit(tag: 5)
    submit(tag: 8)
    load.pass(milliseconds: 200)
    try failOver()
    load.pass(milliseconds: outage)
    #expect(load.status(0).stage == .unspecified)
    let responses = submit(tag: tag)
    #expect(responses.map(\.kind) == [.stored, outage < 60_000 ? .data : .ended])
    #expect(load.rig.leases.count == 1)
    submit(tag: 9)
    #expect(load.rig.leases.count == 2, "another submission with the key is a new call")
  }

  @Test mutating func aJobThatItsCallerHasLeftIsDeletedAfterKeep() {
    serve(keep: 2)
    submit(tag: 5)
    load.rig.send(1, QueueRequest(kind: .leave, id: LoadRig.id(0), tag: 5))
    load.pass(milliseconds: 2_300)
    #expect(load.rig.engine.facts(at: load.rig.now).storedCalls == 0)
  }

  @Test mutating func aReaderOfAnExpiredResultDoesNotGetTheNextCalls() {
    serve(keep: 2)
    submit(tag: 5)
    load.pass(milliseconds: 200)
    load.rig.engine.detach(1, at: load.rig.now)
    load.pass(milliseconds: 3_000)
    submit(tag: 5)
    load.rig.submit(0) {
      $0.id = LoadRig.id(0)
      $0.tag = 8
      $0.keyed = true
    }
    load.pass(milliseconds: 200)
    #expect(load.rig.sent[1]!.filter { $0.kind == .data }.map(\.tag) == [5, 8])
  }

  @Test mutating func manyCancellationsNeitherDisplaceAReceiptNorFillTheLog() {
    serve()
    submit(tag: 5)
    submit(tag: 8)
    let entries = load.rig.log.count
    for name in UInt64(100)..<400 { _ = cancel(as: name) }
    #expect(load.rig.log.count - entries < 70)
    #expect(submit(tag: 8).map(\.code) == ["", "cancelled"] && load.rig.leases.count == 1)
  }

  @Test mutating func anErasedSubmissionDoesNotJoinTheNextCall() {
    serve(keep: 86_400)
    submit(tag: 5)
    load.pass(milliseconds: 200)
    load.rig.change(.erase(LoadRig.id(0)))
    submit(tag: 8)
    #expect(submit(tag: 5).map(\.code) == ["", "cancelled"])
  }

  @Test(arguments: [[], [UInt64(5)]]) func anUploadThatItsCallerNoLongerHasFails(uploads: [UInt64])
  {
    var rig = Rig()
    rig.attach(3, "acme", QueueRequest(kind: .open, stamp: 1, caller: 7))
    rig.submit(1, from: 3) {
      $0.keyed = true
      $0.piece?.last = false
    }
    rig.attach(
      4, "acme",
      QueueRequest(kind: .open, stamp: 2, caller: 7, listsUploads: true, uploads: uploads))
    #expect(rig.status(1).code == (uploads.isEmpty ? "not_found" : ""))
  }

  @Test mutating func aSubmissionOutlastsAPurge() {
    serve(outcome: .error)
    submit(tag: 5)
    load.pass(milliseconds: 200)
    #expect(load.rig.change(.purge(JobSelection([.errored]))) == 1)
    #expect(submit(tag: 5).map(\.code) == ["", "cancelled"] && load.rig.leases.count == 1)
  }

  @Test mutating func requestsOutlastTheReplacementOfTheirCall() throws {
    serve()
    load.drain(10)
    submit(tag: 5)
    #expect(cancel(as: 20) == .cancelled)
    submit(tag: 8)
    try load.rig.failOver()
    #expect(submit(tag: 5).map(\.code) == ["", "cancelled"])
    #expect(cancel(as: 20) != .unspecified && load.status(0).stage == .waiting)
    #expect(cancel(as: 21) == .cancelled && load.status(0).stage == .cancelled)
  }

  @Test(arguments: [false, true]) mutating func aCancelledDeadLetterIsNotRetried(failsOver: Bool)
    throws
  {
    serve()
    submit(tag: 5)
    load.rig.answer(.reject)
    #expect(cancel(as: 20) != .unspecified)
    if failsOver { try failOver() }
    #expect(load.rig.change(.retry(.dead)) == 0 && load.rig.leases.count == 1)
  }

  @Test(arguments: [false, true]) func aGroupWaitsUntilItsCallerHasSeenARefusal(isSeen: Bool) {
    var rig = Rig()
    var config = rig.engine.config
    config.maxWaiting = 1
    rig.send(2, QueueRequest(kind: .configure, config: config))
    func submit(_ number: UInt8, from client: UInt64) {
      rig.submit(number, from: client) {
        $0.tag = UInt64(number)
        $0.affinity = 1
        $0.grouped = true
      }
    }
    rig.attach(3, "acme")
    for filler: UInt8 in [8, 9] { rig.submit(filler) }
    submit(1, from: 3)
    for _ in 0..<2 { rig.answer() }
    submit(2, from: 3)
    #expect(rig.endings(3) == ["overloaded"] && rig.order == [8, 9])
    if isSeen {
      rig.send(3, QueueRequest(kind: .finish, id: Rig.id(1), tag: 1))
    } else {
      rig.engine.detach(3, at: rig.now)
      rig.attach(4, "acme")
      for number: UInt8 in [1, 2] { submit(number, from: 4) }
      rig.answer()
    }
    #expect(rig.order == (isSeen ? [8, 9, 2] : [8, 9, 1, 2]))
  }
}
