import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. Tenants take turns, affinity keys keep their worker, and groups keep
/// their order, also through a failover.
@Suite("A queue's scheduler", .timeLimit(.minutes(1)))
struct SchedulingTests {
  private func grouped(_ request: inout QueueRequest) {
    request.affinity = 77
    request.grouped = true
  }

  @Test("neither uses nor counts a silent worker until it renews")
  func silentWorker() {
    var rig = Rig()
    rig.renewing[2] = nil
    rig.pass(milliseconds: 600)
    rig.submit(1)
    #expect(rig.order.isEmpty && rig.engine.facts(at: rig.now).workers == 0)
    rig.renewing[2] = 1
    rig.pass(milliseconds: 100)
    #expect(rig.order == [1] && rig.engine.facts(at: rig.now).workers == 1)
  }

  @Test("gives a retry to another worker, although it is the first one's turn")
  func anotherWorker() {
    var rig = Rig(slots: 4)
    rig.addWorker(3, slots: 4)
    rig.submit(1)
    rig.submit(2)
    rig.answer(.retry, call: 1)
    rig.pass(milliseconds: 400)
    #expect(rig.holders == [2, 3, 3])
  }

  @Test(
    "keeps the calls of a vanished worker apart; slow ones share a worker, but not in their last attempt"
  )
  func suspects() {
    var rig = Rig(slots: 4)
    for number: UInt8 in 1...3 { rig.submit(number) }
    rig.renewing[2] = nil
    rig.addWorker(3, slots: 4)
    rig.pass(milliseconds: 9_000)
    #expect(rig.holders.count { $0 == 3 } == 1)
    rig.pass(milliseconds: 3_000)
    #expect(rig.holders.count { $0 == 3 } == 3)
    rig.renewing[3] = nil
    rig.addWorker(4, slots: 64)
    rig.pass(milliseconds: 30_000)
    #expect(rig.leases.filter { $0.worker == 4 }.map(\.response.alone) == [true])
  }

  @Test("gives slots to tenants in turn, and within a tenant to callers in turn")
  func turns() {
    var rig = Rig()
    rig.configure(callers: ["globex"])
    rig.attach(3, "acme")
    rig.attach(4, "globex")
    for number: UInt8 in 10...14 { rig.submit(number) }
    rig.answer()
    for number: UInt8 in 30...31 { rig.submit(number, from: 3) }
    for number: UInt8 in 40...42 { rig.submit(number, from: 4) }
    for _ in 0..<8 { rig.answer() }
    #expect(rig.order == [10, 11, 40, 30, 41, 12, 42, 31, 13, 14])
  }

  @Test("gives the next slot to a newcomer behind a flood", arguments: ["acme", "globex"])
  func flood(tenant: String) {
    var rig = Rig()
    rig.configure(callers: ["globex"])
    rig.attach(3, tenant)
    for number: UInt8 in 10...14 { rig.submit(number) }
    rig.submit(30, from: 3)
    rig.answer()
    #expect(rig.order == [10, 30])
  }

  @Test("keeps the order of a backlog in which most calls are cancelled")
  func cancelledBacklog() {
    var rig = Rig()
    for number: UInt8 in 1...250 { rig.submit(number) }
    for number: UInt8 in 4...249 { rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(number))) }
    for _ in 0..<4 { rig.answer() }
    #expect(rig.order == [1, 2, 3, 250])
  }

  @Test("keeps an affinity key at its worker through a failover, until that worker is silent")
  func affinity() throws {
    var rig = Rig()
    rig.submit(1) { $0.affinity = 77 }
    rig.answer()
    try rig.failOver()
    rig.addWorker(3)
    rig.submit(2) { $0.affinity = 77 }
    rig.pass(milliseconds: 300)
    rig.addWorker(2)
    rig.answer()
    rig.renewing[2] = nil
    rig.pass(milliseconds: 700)
    rig.submit(3) { $0.affinity = 77 }
    #expect(rig.holders == [2, 2, 3])
  }

  @Test(
    "runs a group one call at a time and in order, across a retry, a cancellation and a failover")
  func group() throws {
    var rig = Rig(slots: 4)
    for number: UInt8 in 1...4 { rig.submit(number, grouped) }
    rig.answer(.retry)
    rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(2)))
    try rig.failOver()
    rig.addWorker(2, slots: 4)
    rig.submit(5, grouped)
    rig.pass(milliseconds: 400)
    #expect(rig.order == [1, 1] && rig.status(3).reason.hasSuffix("group has not ended"))
    for _ in 0..<3 { rig.answer() }
    #expect(rig.order == [1, 1, 3, 4, 5])
  }

  @Test(
    "runs the rest of a group in order, whichever of its calls are cancelled",
    arguments: [[1], [2], [3], [8], [2, 3], [2, 1], [2, 4, 6], [2, 3, 4, 5, 6]] as [[UInt8]])
  func cancelledInGroup(cancelled: [UInt8]) {
    var rig = Rig(slots: 4)
    for number: UInt8 in 1...8 { rig.submit(number, grouped) }
    for number in cancelled { rig.send(1, QueueRequest(kind: .cancel, id: Rig.id(number))) }
    for number: UInt8 in 1...8 where !cancelled.contains(number) {
      #expect(rig.order.last == number)
      rig.answer()
    }
  }

  @Test("fails one nested call when waiting handlers hold every slot, and runs the others first")
  func deadlock() {
    var rig = Rig(slots: 2)
    for number: UInt8 in 1...3 { rig.submit(number) }
    let parents = rig.leases.map(\.response.tag)
    rig.submit(11) { $0.parent = parents[0] }
    rig.pass(milliseconds: 3_000)
    #expect(rig.endings(1).isEmpty)
    rig.submit(12) { $0.parent = parents[1] }
    rig.pass(milliseconds: 3_000)
    #expect(rig.endings(1) == ["no_free_slot"])
    rig.answer(call: 2)
    #expect(rig.order == [1, 2, 11])
  }

  @Test("serves a caller at its key's worker, however often other workers serve that caller")
  func turnAtWorker() {
    var rig = Rig()
    rig.attach(4, "acme")
    rig.submit(40, from: 4) { $0.affinity = 4 }
    rig.answer()
    for number: UInt8 in 10...14 { rig.submit(number) { $0.affinity = 1 } }
    rig.answer()
    rig.submit(41, from: 4) { $0.affinity = 4 }
    rig.addWorker(3)
    rig.submit(42, from: 4)
    rig.answer(call: 11)
    #expect(rig.order == [40, 10, 11, 42, 41])
  }

  @Test("lets a group go on behind a request that stays incomplete", arguments: [false, true])
  func incomplete(callerLeaves: Bool) {
    var rig = Rig()
    rig.attach(3, "acme", QueueRequest(kind: .open, stamp: 1, revision: 1, caller: 33))
    rig.submit(1, from: 3) {
      grouped(&$0)
      $0.keyed = true
      $0.piece?.last = false
    }
    rig.submit(2, grouped)
    #expect(rig.order.isEmpty)
    if callerLeaves {
      rig.send(3, QueueRequest(kind: .leave, id: Rig.id(1), tag: 5))
    } else {
      rig.pass(milliseconds: 16_000)
    }
    #expect(rig.order == [2])
  }

  @Test("fails a nested call in its parent's group")
  func ownGroup() {
    var rig = Rig(slots: 4)
    rig.submit(1, grouped)
    let parent = rig.leases[0].response.tag
    rig.submit(2) {
      grouped(&$0)
      $0.parent = parent
    }
    rig.pass(milliseconds: 1_100)
    #expect(rig.endings(1) == ["no_free_slot"])
  }
}
