import Base
import ChannelMessages
import Queue
import Testing

/// With other tests, this suite proves the following. No call starts against its worker's options, also beside agents and
/// nodes of 0.3.0; a refused call goes to another release.
struct RefusalTests {
  private var load = LoadRig()
  private let refuse: @Sendable (Int) -> LoadRig.Answer = { _ in
    .init(milliseconds: 10, outcome: .refusal)
  }

  @Test mutating func refusedJobsWaitForAnotherReleaseAndKeepTheirOnlyAttempt() {
    load.config.maxAttempts = 1
    load.addWorker(10, slots: 1)
    load.addWorker(11, release: 2, refuse)
    load.submit(20)
    load.pass(milliseconds: 2_100)
    #expect(load.count(.succeeded) == 20 && Set(load.rig.attempts) == [1])
    #expect((1...20).contains(load.startCount(at: 11)))
  }

  @Test mutating func eachReleaseIsAskedOnce() {
    for id in UInt64(10)...13 { load.addWorker(id, release: id / 2, refuse) }
    load.submit()
    load.pass(milliseconds: 100)
    #expect(load.rig.holders == [10, 12] && load.count(.refused) == 1)
  }

  @Test mutating func theRefusalIsFinalOnceTheOtherReleaseHasLeft() {
    load.addWorker(10, slots: 1) { _ in .init(milliseconds: 60_000) }
    load.addWorker(11, release: 2, refuse)
    load.submit(2)
    load.pass(milliseconds: 500)
    #expect(load.status(1).stage == .waiting)
    load.drain(10)
    load.pass(milliseconds: 100)
    #expect(load.count(.refused) == 1)
  }

  @Test(arguments: [false, true]) mutating func aSessionMovesOnlyToAReleaseThatAcceptsItsCall(
    isAccepted: Bool
  ) {
    load.addWorker(10) { .init(outcome: $0 == 0 ? .refusal : .unspecified) }
    load.addWorker(11, release: 2) { _ in .init(outcome: isAccepted ? .unspecified : .refusal) }
    for _ in 0..<2 {
      load.submit { $0.affinity = 1 }
      load.pass(milliseconds: 300)
    }
    #expect(load.rig.holders == [10, 11, isAccepted ? 11 : 10])
  }
}
