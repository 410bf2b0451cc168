import Base
import Testing

@testable import Loop

@Suite("The longest turn of a loop") struct TurnTimesTests {
  @Test("Every reader sees a spike for a minute, also at a loop that has gone to sleep")
  func spike() {
    var times = TurnTimes()
    for second: Int64 in 0..<30 {
      _ = times.record(.milliseconds(second == 9 ? 700 : 2), at: .zero + .seconds(second))
    }
    let seen = ([30, 30, 69, 70, 90] as [Int64]).map { times.longest(at: .zero + .seconds($0)) }
    #expect(seen == ([700, 700, 700, 2, 0] as [Int64]).map { Interval.milliseconds($0) })
    #expect(times.longTurns == 1)
  }

  @Test("A loop counts a long turn that follows a longer one")
  func measured() throws {
    let loop = try EventLoop.start(index: 0)
    loop.post {
      _ = Handoff<Bool>().take(timeout: .milliseconds(100))
      loop.post {
        _ = Handoff<Bool>().take(timeout: .milliseconds(60))
        loop.stop()
      }
    }
    loop.join()
    #expect(loop.turnTimes.longTurns >= 2)
    #expect(loop.turnTimes.longest(at: loop.now.monotonic) >= .milliseconds(99))
  }
}
