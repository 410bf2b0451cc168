import Base
import ChannelMessages
import Queue
import Testing

extension Rig {
  /// Client 4 is a caller that holds a lease, as present callers do.
  fileprivate static func withCaller(slots: UInt32 = 1, attempts: UInt32 = 3) -> Rig {
    var rig = Rig(slots: slots, attempts: attempts)
    rig.attach(4, "acme", QueueRequest(kind: .open, stamp: 1, revision: 5, caller: 44))
    return rig
  }

  fileprivate var isSynced: Bool { syncedSequence == log.last?.sequence }
}

@Suite("The entries of a queue that a power cut may take", .timeLimit(.minutes(2)))
struct PowerCutTests {
  @Test("A plain call does not wait for the disk, from its request to its removal")
  func plainCall() {
    var rig = Rig.withCaller()
    let before = rig.syncedSequence
    rig.submit(1, from: 4)
    rig.answer()
    rig.send(4, QueueRequest(kind: .finish, id: Rig.id(1), tag: 5))
    #expect(rig.log.count == Int(before) + 3 && rig.syncedSequence == before)
  }

  enum Kind: CaseIterable { case job, grouped, singleAttempt }

  @Test("Each step of a call that nobody submits again is synced", arguments: Kind.allCases)
  func durableCall(kind: Kind) {
    var rig = Rig.withCaller(attempts: kind == .singleAttempt ? 1 : 3)
    rig.submit(1, from: 4) {
      $0.keyed = kind == .job
      $0.grouped = kind == .grouped
      $0.affinity = kind == .grouped ? 9 : 0
    }
    #expect(rig.isSynced && rig.order == [1])
    rig.answer()
    #expect(rig.isSynced && rig.sent[4]?.last?.kind == .data)
  }

  @Test("A request of several pieces is synced, as its caller does not keep it")
  func largeRequest() {
    var rig = Rig.withCaller()
    rig.submit(1, from: 4) { $0.piece = QueuePiece(data: [1], last: false) }
    #expect(rig.isSynced)
    rig.submit(1, from: 4) { $0.piece = QueuePiece(index: 1, data: [1], last: true) }
    #expect(rig.isSynced && rig.order == [1])
  }

  @Test("The last attempt of a plain call is synced")
  func lastAttempt() {
    var rig = Rig.withCaller(attempts: 2)
    rig.submit(1, from: 4)
    #expect(!rig.isSynced)
    rig.answer(.retry)
    rig.pass(milliseconds: 3_000)
    rig.answer()
    #expect(rig.isSynced && rig.attempts == [1, 2])
  }

  @Test("The cancellation of a plain call is synced", arguments: [0, 1] as [UInt32])
  func cancellation(slots: UInt32) {
    var rig = Rig.withCaller(slots: slots)
    rig.submit(1, from: 4)
    #expect(!rig.isSynced)
    rig.send(4, QueueRequest(kind: .cancel, id: Rig.id(1)))
    #expect(rig.isSynced)
  }

  @Test("A cancellation that crosses the result is synced, or the call could run again")
  func lateCancellation() {
    var rig = Rig.withCaller()
    rig.submit(1, from: 4)
    rig.answer()
    let result = rig.log.last!.sequence
    rig.send(4, QueueRequest(kind: .cancel, id: Rig.id(1), tag: 5))
    #expect(rig.syncedSequence >= result)
  }

  @Test("A call that does not end with a caller's lease is synced")
  func callWithoutCaller() {
    var rig = Rig()
    rig.submit(1)
    #expect(rig.isSynced && rig.order == [1])
  }

  @Test("A saved state is synced, and so is the rest of its call")
  func savedState() {
    var rig = Rig.withCaller(slots: 0)
    rig.attach(
      3, "acme",
      QueueRequest(
        kind: .open, milliseconds: 1_000, worker: 3, stamp: rig.stamp, slots: 1, revision: 5))
    rig.configure(callers: [], by: 3)
    rig.submit(1, from: 4)
    #expect(!rig.isSynced)
    rig.answer { $0.piece = QueuePiece(data: [7], role: .stateEnd) }
    #expect(rig.isSynced)
    rig.answer { $0.piece = QueuePiece(index: 1, data: [1], last: true) }
    #expect(rig.isSynced && rig.sent[4]?.last?.piece?.last == true)
  }
}
