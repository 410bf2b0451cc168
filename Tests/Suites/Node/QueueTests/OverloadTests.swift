import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. An overloaded skill answers 90 % of what it can, and its limits hold
/// over all workers and regions.
struct OverloadTests {
  private var load = LoadRig()

  @Test("An overloaded skill answers 90 % of what it can", arguments: [2, 10], [1_500, 5_000])
  mutating func goodput(factor: Int, timeout: UInt64) {
    load.addWorker(10, slots: 10) { .init(milliseconds: 800 + 4 * percentile(of: $0)) }
    func offer(_ load: inout LoadRig) {
      guard load.time % (100 / factor) == 0 else { return }
      load.submit(from: UInt64(1 + percentile(of: load.time) % 3), milliseconds: timeout)
    }
    load.pass(milliseconds: 10_000, step: offer)
    let before = load.count(.succeeded)
    load.pass(milliseconds: 20_000, step: offer)
    #expect(load.count(.succeeded) - before >= 180)
    #expect(load.rig.sent[1]!.contains { $0.reason.contains("overloaded") })
  }

  @Test mutating func theEstimateFollowsASkillThatSlowsDown() {
    load.addWorker(10, slots: 10) { .init(milliseconds: $0 < 50 ? 50 : 2_000) }
    func offer(_ load: inout LoadRig) {
      if load.time % 50 == 0 { load.submit(milliseconds: 5_000) }
    }
    load.pass(milliseconds: 10_000, step: offer)
    let before = load.count(.succeeded)
    load.pass(milliseconds: 20_000, step: offer)
    #expect(load.count(.succeeded) - before >= 90)
  }

  @Test mutating func distantDeadlinesAndGroupsKeepTheirOrder() {
    load.addWorker(10, slots: 1)
    load.submit(20)
    for step in UInt64(0)..<20 {
      load.submit(from: 2, milliseconds: 900 + 150 * step) {
        $0.affinity = 1
        $0.grouped = true
      }
    }
    load.pass(milliseconds: 5_000)
    let order = load.starts.map(\.call)
    #expect(order.filter { $0 < 20 } == Array(0..<20))
    #expect(order.count > 30 && order.filter { $0 >= 20 } == order.filter { $0 >= 20 }.sorted())
  }

  @Test mutating func aSlowBatchDoesNotMakeAnotherCallersQuickCallsLate() {
    load.addWorker(10, slots: 1) { .init(milliseconds: $0 < 20 ? 5_000 : 10) }
    load.submit(20)
    load.pass(milliseconds: 9_900)
    load.submit(from: 2, milliseconds: 2_000)
    load.pass(milliseconds: 200)
    #expect(load.starts.map(\.call) == [0, 1, 20, 2])
  }

  @Test mutating func aFullBacklogRefusesNewCallsAndSaysWhenToReturn() {
    load.config.maxWaiting = 4
    load.addWorker(10, slots: 1) { _ in .init(milliseconds: 1_000) }
    load.submit(3) { $0.delayMs = 60_000 }
    load.submit(5)
    load.submit { $0.id = LoadRig.id(7) }
    #expect(load.rig.endings(1) == [])
    load.submit()
    #expect(load.rig.endings(1) == ["overloaded"] && load.rig.sent[1]!.last!.retryAfterMs == 2_000)
    load.pass(milliseconds: 2_000)
    load.submit()
    #expect(load.rig.endings(1).count == 1)
  }
}
