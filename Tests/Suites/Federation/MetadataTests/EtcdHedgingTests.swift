import Base
import Testing

@testable import Etcd

@Suite("Repeats of a request to etcd") struct EtcdHedgingTests {
  private let mapBytes = 36_000

  /// Counts the attempts that three silent members get before the request's deadline.
  private func attempts(_ hedging: EtcdHedging, bytes: Int) -> Int {
    var count = 0
    var age = Interval.seconds(0)
    while age < .milliseconds(Limits.etcdRequestMilliseconds) {
      if hedging.allowsRepeat(open: count, bytes: bytes, age: age) { count += 1 }
      age.nanoseconds += hedging.pause(afterAttempts: count, at: 3).nanoseconds
    }
    return count
  }

  @Test("Between regions a whole map is repeated once, and a read at every pause")
  func wan() {
    #expect(attempts(.wan, bytes: mapBytes) == 2)
    #expect(attempts(.wan, bytes: 2 * mapBytes) == 2)
    #expect(attempts(.wan, bytes: 100) == 7)
  }

  @Test("Within a region the size does not matter")
  func lan() { #expect(attempts(.lan, bytes: mapBytes) == attempts(.lan, bytes: 100)) }
}
