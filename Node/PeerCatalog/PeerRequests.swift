public import Base

/// Bounds each peer's requests of one kind that wait for the catalogue.
public struct PeerRequests: Sendable {
  private let limit: Int
  private var counts: [String: Int] = [:]

  public init(limit: Int) { self.limit = limit }

  /// Throws `rate_limited`. Otherwise `end` must follow.
  public mutating func begin(for peer: String) throws(Fault) {
    guard counts[peer, default: 0] < limit else {
      throw Fault(.rateLimited, "\(peer) already has \(limit) such requests in flight")
    }
    counts[peer, default: 0] += 1
  }

  public mutating func end(for peer: String) {
    guard let count = counts[peer] else { invariantFailure("a request that ends has begun") }
    counts[peer] = count > 1 ? count - 1 : nil
  }
}
