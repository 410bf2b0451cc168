import Activity
import Base
import ChannelMessages
import Queue
import Testing

@Suite("No call waits beside a sound worker with a free slot")
struct ProgressTests {
  private var load = LoadRig()

  /// Kills a worker under all running calls, and starts the next one.
  private mutating func crash(_ worker: UInt64, slots: UInt32 = 16, nextWork: Int = 3_600_000) {
    load.rig.renewing[worker] = nil
    load.pass(milliseconds: 10_200)
    load.addWorker(worker + 1, slots: slots) { _ in .init(milliseconds: nextWork) }
  }

  private mutating func interruptTwice(_ calls: Int, slots: UInt32 = 16, nextWork: Int) {
    load.config.maxAttempts = 5
    load.addWorker(10, slots: slots) { _ in .init(milliseconds: 3_600_000) }
    load.submit(calls)
    crash(10, slots: slots)
    load.pass(milliseconds: 11_000)
    #expect(load.startCount(at: 11) == calls)
    crash(11, slots: slots, nextWork: nextWork)
  }

  @Test(arguments: [5_000, 600_000]) mutating func aSuspicionEnds(work: Int) {
    interruptTwice(12, nextWork: work)
    load.pass(milliseconds: 4_000)
    #expect(load.startCount(at: 12) == 1 && load.obstacles() == ["isolated"])
    load.pass(milliseconds: work == 5_000 ? 17_000 : 28_000)
    #expect(load.startCount(at: 12) == 12)
  }

  @Test mutating func aHandlerAndItsKeyedCallShareAWorkerInTheirLastAttempts() {
    load.config.maxAttempts = 2
    load.addWorker(10) { _ in .init(milliseconds: 3_600_000) }
    load.submit()
    let parent = load.rig.leases[0].response.tag
    load.submit { $0.parent = parent }
    crash(10)
    load.pass(milliseconds: 500)
    let next = load.rig.leases[2].response.tag
    load.rig.submit(0) {
      $0.id = LoadRig.id(1)
      $0.tag = 9
      $0.keyed = true
      $0.parent = next
    }
    load.pass(milliseconds: 500)
    #expect(load.starts.map(\.call) == [0, 1, 0, 1])
  }

  @Test func aRetryLeavesTheFailingWorkerOfItsGroup() {
    var rig = Rig()
    rig.addWorker(3)
    rig.submit(1) {
      $0.affinity = 1
      $0.grouped = true
    }
    rig.answer(.retry)
    rig.pass(milliseconds: 400)
    #expect(rig.holders == [2, 3])
  }

  @Test mutating func groupsLeaveAWorkerThatBreaksDown() {
    for id in UInt64(10)...11 { load.addWorker(id) }
    for round in 0..<10 {
      if round == 1 { load.handlers[11] = { _ in .init(milliseconds: 10, outcome: .error) } }
      for group in UInt64(1)...20 {
        load.submit {
          $0.affinity = group
          $0.grouped = true
        }
      }
      load.pass(milliseconds: 1_000)
    }
    #expect(load.count(.succeeded) >= 185)
  }

  @Test mutating func aNestedCallDoesNotWaitForTheProbeOfABrokenWorker() {
    load.addWorker(10, slots: 1) { .init(milliseconds: $0 < 30 ? 100 : 60_000) }
    load.addWorker(11, slots: 1) { _ in .init(milliseconds: 10, outcome: .error) }
    load.submit(31)
    load.pass(milliseconds: 4_000)
    #expect(load.setAside() == ["w11"])
    let parent = load.rig.leases.last!.response.tag
    load.submit { $0.parent = parent }
    load.pass(milliseconds: 1_500)
    #expect(load.rig.endings(1) == ["no_free_slot"])
  }

  @Test(arguments: [10, 2_000]) mutating func aHeldGroupFillsOnlyItsOwnBacklog(limit: Int) {
    load.config.maxWaiting = UInt32(limit)
    load.addWorker(10)
    for index in 0...limit + 1 {
      load.submit {
        $0.affinity = 1
        $0.grouped = true
        $0.delayMs = index == 0 ? 60_000 : 0
      }
      load.rig.send(1, QueueRequest(kind: .leave, id: LoadRig.id(index), tag: 5))
    }
    #expect(load.rig.endings(1) == ["overloaded"])
    load.submit(from: 2)
    #expect(load.rig.endings(2) == [] && load.rig.holders == [10])
  }

  @Test mutating func aNewGroupPassesManySmallHeldGroups() {
    var sizes = PagingSizes.small
    sizes.pageCalls = 8...16
    sizes.fillingCalls = 32
    load.rig = Rig(named: "acme/echo", sizes: sizes)
    load.addWorker(10)
    load.drain(10)
    for index in 0..<440 {
      load.submit {
        $0.affinity = UInt64(index < 400 ? 1 + index % 100 : index)
        $0.grouped = true
        $0.delayMs = index < 100 ? 60_000 : 0
      }
      load.rig.send(1, QueueRequest(kind: .leave, id: LoadRig.id(index), tag: 5))
    }
    load.addWorker(11)
    load.pass(milliseconds: 1_000)
    #expect(load.count(.succeeded) == 40)
  }
}
