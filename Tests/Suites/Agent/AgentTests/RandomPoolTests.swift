import Base
import Glibc
import Testing

@testable import AgentBase

@Suite("The pool of random bytes", .timeLimit(.minutes(1)))
struct RandomPoolTests {
  @Test("No bytes are handed out twice, also across draws", arguments: [12, 32, 600])
  func distinct(count: Int) {
    let pool: RandomPool = ScriptedHost().randomPool()
    let drawn: [[UInt8]] = (0..<200).map { _ in pool.bytes(count) }
    #expect(Set(drawn).count == 200)
    #expect(drawn.allSatisfy { $0.count == count && $0.suffix(8).contains { $0 != 0 } })
  }

  @Test("Numbers and bytes of one pool share nothing")
  func numbers() {
    let pool: RandomPool = ScriptedHost().randomPool()
    let drawn: [UInt64] = (0..<200).flatMap { _ in
      [pool.number(), UInt64(bigEndianBytes: pool.bytes(8))]
    }
    #expect(Set(drawn).count == 400)
  }

  @Test("Two copies of a process, as after a fork or a snapshot, differ from the next turn on")
  func copiedProcess() async {
    await #expect(processExitsWith: .success) {
      var time: Instant = .zero
      let pool = RandomPool { Now(monotonic: time, wall: time) }
      _ = pool.number()
      time = time + .milliseconds(1)
      var ends: [Int32] = [0, 0]
      try #require(pipe(&ends) == 0)
      // Swift does not import `fork`.
      let fork = unsafeBitCast(dlsym(nil, "fork"), to: (@convention(c) () -> Int32).self)
      let child: Int32 = fork()
      try #require(child >= 0)
      var own: UInt64 = pool.number()
      if child == 0 { _exit(write(ends[1], &own, 8) == 8 ? 0 : 1) }
      var other: UInt64 = own
      #expect(read(ends[0], &other, 8) == 8 && other != own)
    }
  }
}
