public import Base

/// Remembers addresses that did not answer, so that a program that calls them again and again does not do so at once each time.
/// The first failures cost nothing: a peer may just be starting.
public struct DialTimeout: Sendable {
  private var failures: [Multiaddr: (count: Int, until: Instant)] = [:]

  public init() {}

  /// How long the address is not to be called; nil: it may be.
  public func wait(for address: Multiaddr, now: Instant) -> Interval? {
    guard let until = failures[address]?.until, until > now else { return nil }
    return until - now
  }

  /// Says how a call ended.
  public mutating func receive(isReached: Bool, _ address: Multiaddr, now: Instant) {
    if isReached {
      failures[address] = nil
      return
    }
    if failures.count >= Limits.p2pFailedAddresses {
      failures = failures.filter { $0.value.until > now }
      // All of them are fresh: a further one is not remembered.
      if failures.count >= Limits.p2pFailedAddresses { return }
    }
    let count = (failures[address]?.count ?? 0) + 1
    let paid = count - Limits.p2pFreeFailures
    let wait = paid < 0 ? 0 : min(Limits.p2pMaxDialTimeoutSeconds, 1 << Int64(min(paid, 20)))
    failures[address] = (count, now + .seconds(wait))
  }
}
