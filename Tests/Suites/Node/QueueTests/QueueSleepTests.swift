import Base
import Calls
import ChannelMessages
import Queue
import Testing

@Suite("A sleeping queue", .timeLimit(.minutes(1)))
/// Runs a real worker against a real queue. A sleeping queue gets its ticks anyway, and they must have no effect.
///
/// With other tests, this suite proves the following. An agent with 5,000 idle skills has no more traffic than an agent with
/// one.
struct QueueSleepTests {
  private func submitJob(_ number: UInt8, after delay: UInt64, to rig: IdleRig) {
    rig.input {
      $0.submit(number) {
        $0.keyed = true
        $0.delayMs = delay
      }
      $0.send(1, QueueRequest(kind: .leave, id: Rig.id(number), tag: 5))
    }
  }

  @Test(
    "wakes for a delayed job, and for the end of its result",
    arguments: [nil, QueueFault.sleepsThroughTimers])
  func timers(fault: QueueFault?) {
    let rig = IdleRig(fault: fault)
    submitJob(1, after: 30_000, to: rig)
    rig.pass(29_900)
    #expect(rig.isAsleep && rig.started.isEmpty)
    rig.pass(200)
    #expect(rig.started.count == (fault == nil ? 1 : 0))
    if fault != nil { return }
    rig.finish()
    rig.pass(59_900)
    #expect(rig.isAsleep && rig.queue.engine.facts(at: rig.queue.now).finished == 1)
    rig.pass(200)
    #expect(rig.queue.engine.facts(at: rig.queue.now).finished == 0)
  }

  @Test("corrects its log when the wall clock steps forward")
  func clockStep() {
    let rig = IdleRig()
    submitJob(1, after: 300_000, to: rig)
    rig.pass(10_000)
    let entries = rig.queue.log.count
    #expect(rig.isAsleep)
    rig.queue.now.wall = rig.queue.now.wall + .minutes(60)
    rig.pass(100)
    #expect(rig.queue.log.count == entries + 1)
  }

  @Test("does not count the ticks of a long sleep one by one")
  func longSleep() {
    let rig = IdleRig()
    rig.pass(10_000)
    rig.jump(.seconds(50 * 365 * 86_400))
    submitJob(1, after: 1_000, to: rig)
    rig.pass(1_100)
    #expect(rig.started.count == 1)
  }

  @Test("stays a lane in use for 30 s after its last caller")
  func lane() {
    let rig = IdleRig("acme/echo/eu")
    rig.pass(100_000)
    #expect(rig.isAsleep)
    rig.input { $0.engine.detach(1, at: $0.now) }
    rig.pass(29_900)
    #expect(rig.isAsleep && rig.queue.engine.followState == .following(hasCallers: true))
    rig.pass(300)
    #expect(rig.queue.engine.followState == .following(hasCallers: false))
  }

  @Test("would do nothing at its ticks", arguments: ["acme/echo", "acme/echo/eu"], 1...6)
  func nothingMissed(name: String, seed: Int) {
    let rig = IdleRig(name, lease: seed.isMultiple(of: 2) ? 1_000 : 10_000)
    rig.checksSleep = true
    if name == "acme/echo" { rig.input { $0.openFollower(9, hasCallers: true) } }
    var sleeps = 0
    for number in UInt8(1)...40 {
      let random = splitMix(UInt64(seed) << 8 | UInt64(number))
      switch random % 8 {
      case 0: submitJob(number, after: (random >> 8) % 20_000, to: rig)
      case 1: rig.input { $0.call(number) }
      case 2: rig.isFrozen.toggle()
      case 3: rig.worker.setStalled(random & 256 == 0, at: rig.now)
      case 4:
        rig.input { $0.engine.change(random & 256 == 0 ? .pause : .resume, token: 1, at: $0.now) }
      default: rig.finish()
      }
      rig.pass(Int((random >> 32) % 15_000))
      if rig.isAsleep { sleeps += 1 }
    }
    #expect(sleeps > 0)
  }
}
