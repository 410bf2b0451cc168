internal import Base
internal import Grpc
internal import Loop
import Testing

@Suite("Timeouts and pauses that grow") struct SlownessTests {
  /// A loop with a timer that repeats after 50 ms.
  private struct Clock {
    var now = Instant.zero + .seconds(100)
    var slowness = Slowness()

    /// Returns the factor afterwards.
    mutating func run(seconds: Int64, lateBy milliseconds: Int64) -> Int64 {
      let end = now + .seconds(seconds)
      while now < end {
        let due = now + .milliseconds(50)
        now = due + .milliseconds(milliseconds)
        slowness.record(due: due, at: now)
      }
      return slowness.factor
    }
  }

  @Test("Short delays and single stalls stretch no timeout") func healthy() {
    var clock = Clock()
    #expect(clock.run(seconds: 60, lateBy: 15) == 1)
    for _ in 0..<10 {
      #expect(clock.run(seconds: 1, lateBy: 30_000) == 1)
      #expect(clock.run(seconds: 2, lateBy: 0) == 1)
    }
  }

  @Test("Lasting delays stretch timeouts fourfold until they end", arguments: [50, 300, 3_000])
  func starved(milliseconds: Int64) {
    var clock = Clock()
    #expect(clock.run(seconds: 60, lateBy: milliseconds) == 4)
    #expect(clock.run(seconds: 2, lateBy: 0) == 4)
    #expect(clock.run(seconds: 7, lateBy: 0) == 1)
  }

  @Test("The pause after a refusal doubles up to 2 s, and a lost connection resets it")
  func refusals() {
    var backoff = RefusalBackoff()
    var now = Instant.zero + .seconds(100)
    for pause: Int64 in [0, 100, 200, 400, 800, 1_600, 2_000, 2_000] {
      backoff.receiveClosed("expired", reason: .certificateRefused, at: now)
      #expect(backoff.refusal(at: now + .milliseconds(pause * 3 / 4 - 1))?.text == "expired")
      now = now + .milliseconds(pause)
      #expect(backoff.refusal(at: now) == nil)
    }
    backoff.receiveClosed("lost", reason: .tlsFailed, at: now)
    backoff.receiveClosed("expired", reason: .certificateRefused, at: now)
    #expect(backoff.refusal(at: now) == nil)
  }
}
