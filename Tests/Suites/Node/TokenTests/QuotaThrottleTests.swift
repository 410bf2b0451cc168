import Base
import Testing
import Token

@Suite("The throttle of tenants over their quota", .timeLimit(.minutes(10)))
struct QuotaThrottleTests {
  private let tenant = TenantID(1)
  private let other = TenantID(2)

  @Test("A minute passes the burst, the rate and one message", arguments: [1_000, 60_000, 4 << 20])
  func rate(size: Int) {
    var throttle = QuotaThrottle()
    var passed = 0
    for second in 0...60 {
      while throttle.take(size, tenant, at: .zero + .seconds(Int64(second))) { passed += size }
    }
    let due = QuotaThrottle.burstBytes + 60 * QuotaThrottle.bytesPerSecond
    #expect((due...due + size).contains(passed))
  }

  @Test("A debt is one tenant's, and ends when it is within its quota again")
  func debt() {
    var throttle = QuotaThrottle()
    _ = throttle.take(4 << 20, tenant, at: .zero)
    throttle.keep([tenant])
    #expect(!throttle.isOpen(tenant, at: .zero) && throttle.isOpen(other, at: .zero))
    throttle.keep([other])
    #expect(throttle.isOpen(tenant, at: .zero))
  }
}
