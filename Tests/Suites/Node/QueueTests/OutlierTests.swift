import Activity
import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. A failing worker gets little work, and its owner can run failed jobs
/// again.
struct OutlierTests {
  private var load = LoadRig()

  @Test(
    "A canary that fails everything for a minute fails at most 20 of 500 jobs",
    arguments: [(10, 16), (10, 256), (2_000, 16)], [1_000, 20_000, 90_000])
  mutating func canary(canary: (milliseconds: Int, slots: Int), jobMilliseconds: Int) {
    for id in UInt64(10)...12 {
      load.addWorker(id, slots: 2) { _ in .init(milliseconds: jobMilliseconds) }
    }
    load.submit(500)
    load.pass(milliseconds: 1_000)
    load.addWorker(13, slots: UInt32(canary.slots), release: 2) { _ in
      .init(milliseconds: canary.milliseconds, outcome: .error)
    }
    load.pass(milliseconds: 60_000)
    #expect((5...20).contains(load.count(.errored)))
    #expect(load.setAside() == (jobMilliseconds < 60_000 ? ["w13"] : []))
  }

  private mutating func setCanaryAside() {
    load.addWorker(10, slots: 1)
    load.addWorker(11, slots: 4) { _ in .init(milliseconds: 10, outcome: .error) }
    load.submit(300)
    load.pass(milliseconds: 3_000)
    #expect(load.setAside() == ["w11"])
  }

  @Test mutating func aProbeBringsARepairedWorkerBack() {
    setCanaryAside()
    load.handlers[11] = { _ in .init() }
    load.pass(milliseconds: 11_000)
    #expect(load.setAside() == [] && load.startCount(at: 11) > 50)
  }

  @Test(arguments: [false, true]) mutating func theLastHopeIsNotSetAside(siblingLeaves: Bool) {
    setCanaryAside()
    if siblingLeaves { load.drain(10) } else { load.handlers[10] = load.handlers[11] }
    load.pass(milliseconds: 11_000)
    #expect(load.setAside() == [] && load.count(.errored) + load.count(.succeeded) == 300)
  }

  @Test mutating func oneCallersFailuresKeepNoOtherCallerFromAWorker() {
    load.addWorker(10, slots: 1) { _ in .init(milliseconds: 60_000) }
    load.submit()
    load.addWorker(11, slots: 1) {
      .init(milliseconds: 10, outcome: $0 <= 50 ? .error : .unspecified)
    }
    load.submit(50, from: 2)
    load.pass(milliseconds: 100)
    load.submit(10)
    load.pass(milliseconds: 500)
    #expect(load.count(.succeeded) == 10 && load.setAside() == [])
  }

  @Test("Bad requests at regular distances set no worker aside", arguments: 2...4, [1, 2, 3, 4])
  mutating func periodicFailures(workers: Int, period: Int) {
    for id in 0..<UInt64(workers) {
      load.addWorker(10 + id) {
        .init(milliseconds: 10, outcome: $0 % period == 0 ? .error : .unspecified)
      }
    }
    load.pass(milliseconds: 3_000) {
      $0.submit()
      #expect($0.setAside() == [])
    }
    #expect(load.starts.count == 300)
  }

  @Test mutating func aSessionsBadRequestsNeitherSlowNorMoveIt() {
    for id in UInt64(10)...11 {
      load.addWorker(id) {
        .init(milliseconds: 10, outcome: $0 % 2 == 0 && $0 > 0 ? .error : .unspecified)
      }
    }
    load.pass(milliseconds: 1_000) {
      $0.submit { $0.affinity = 1 }
      $0.submit { $0.affinity = 2 }
    }
    #expect(load.starts.map(\.worker) == (0..<200).map { 10 + UInt64($0 % 2) })
  }

  @Test mutating func groupsLeaveACanary() {
    for id in UInt64(10)...12 { load.addWorker(id) }
    load.addWorker(13) { _ in .init(milliseconds: 10, outcome: .error) }
    for job in UInt64(0)..<200 {
      load.submit {
        $0.affinity = 1 + job % 8
        $0.grouped = true
      }
    }
    load.pass(milliseconds: 3_000)
    #expect(load.count(.succeeded) >= 190)
  }

  @Test mutating func aCanaryThatHangsIsSetAside() {
    load.addWorker(10)
    load.addWorker(11) { _ in .init(milliseconds: 600_000) }
    load.pass(milliseconds: 12_000) { if $0.time % 100 == 0 { $0.submit(milliseconds: 2_000) } }
    #expect(load.setAside() == ["w11"] && load.count(.expired) <= 20)
  }

  @Test mutating func aBurstOfBadRequestsDoesNotReleaseACanary() {
    setCanaryAside()
    let before = load.startCount(at: 11)
    load.handlers[10] = {
      $0 < 80 ? .init(milliseconds: 10, outcome: .error) : .init(milliseconds: 2_000)
    }
    load.pass(milliseconds: 5_000)
    #expect(load.startCount(at: 11) == before)
  }

  @Test("Random failures at all workers cost little capacity", arguments: [5, 30, 60])
  mutating func randomFailures(percent: Int) {
    for id in UInt64(10)...12 {
      load.addWorker(id, slots: 8) {
        percentile(of: $0) < percent
          ? .init(milliseconds: 10, outcome: .error)
          : .init(milliseconds: 200 + 2 * percentile(of: $0 + 9_999))
      }
    }
    load.submit(85_000 / (100 - percent))
    load.pass(milliseconds: 10_000) { if $0.time % 100 == 0 { #expect($0.setAside() == []) } }
    #expect(load.count(.succeeded) > 780 * 9 / 10)
  }
}
