import Testing

@testable import CallCrypto

@Suite("The pool of random bytes", .timeLimit(.minutes(1)))
struct RandomPoolTests {
  @Test("No bytes are handed out twice, also across draws", arguments: [12, 32, 600])
  func distinct(count: Int) {
    let pool: RandomPool = RandomPool(on: ScriptedHost())
    let drawn: [[UInt8]] = (0..<200).map { _ in pool.bytes(count) }
    #expect(Set(drawn).count == 200)
    #expect(drawn.allSatisfy { $0.count == count && $0.suffix(8).contains { $0 != 0 } })
  }
}
