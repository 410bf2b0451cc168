import Base
import Testing

@testable import Membership

@Suite("A member's round trip")
struct RoundTripTests {
  @Test("follows a longer way after two answers", arguments: [1, 14, 15, 16, 40])
  func recent(earlier: Int) {
    var trip = RoundTrip()
    for _ in 0..<earlier { trip.add(.milliseconds(80)) }
    trip.add(.milliseconds(300))
    #expect(trip.recent == .milliseconds(80))
    trip.add(.milliseconds(310))
    #expect(trip.recent == .milliseconds(300))
  }
}
