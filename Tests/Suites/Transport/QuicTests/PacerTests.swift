import Testing

@testable import Quic

@Suite("Pacing") struct PacerTests {
  /// Sends packets of 1,000 bytes whenever the pacer allows, and returns the bytes of each burst.
  private func bursts(window: UInt64, roundTrip: UInt64, until end: UInt64) -> [Int] {
    var pacer = Pacer()
    var now = UInt64(0)
    var found = [Int]()
    while now < end {
      pacer.refill(window: window, roundTrip: roundTrip, at: now)
      var bytes = 0
      while pacer.hasCredit, bytes < window {
        pacer.spend(1_000)
        bytes += 1_000
      }
      found.append(bytes)
      now = max(pacer.due, now + 1_000_000)
    }
    return found
  }

  @Test("After a first burst, a window leaves in four fifths of the round trip") func rate() {
    let found = bursts(window: 1_000_000, roundTrip: 100_000_000, until: 81_000_000)
    #expect(found[0] == 64_000 && found.dropFirst().allSatisfy { (12_000...13_000).contains($0) })
    #expect((999_000...1_001_000).contains(found.dropFirst().reduce(0, +)))
  }

  @Test("A short or unmeasured path is not paced", arguments: [1_999_999, UInt64.max])
  func unpaced(_ roundTrip: UInt64) {
    #expect(bursts(window: 1_000_000, roundTrip: roundTrip, until: 1) == [1_000_000])
  }

  @Test("Silence earns one burst, however long it lasts") func silence() {
    var pacer = Pacer()
    pacer.refill(window: 1_000_000, roundTrip: 100_000_000, at: 60_000_000_000)
    pacer.spend(64_000)
    #expect(!pacer.hasCredit)
  }
}
