internal import Base

/// The order in which the addresses of a name are tried, and what became of each. Pure.
public struct DialPlan: Sendable {
  /// The two families take turns, starting with that of the preferred address (RFC 8305 section 4).
  public let addresses: [String]
  private var started = 0
  private var causes: [String: String] = [:]

  /// `found`: IP addresses, the preferred one first. Those in `silent` go last.
  public init(_ found: [String], silent: Set<String> = []) {
    var seen: Set<String> = []
    let unique = found.filter { seen.insert($0).inserted }
    let prefersV6 = unique.first?.contains(":")
    var own = unique.filter { $0.contains(":") == prefersV6 }[...]
    var other = unique.filter { $0.contains(":") != prefersV6 }[...]
    var order: [String] = []
    while order.count < unique.count {
      order += [own.popFirst(), other.popFirst()].compactMap { $0 }
    }
    order = order.filter { !silent.contains($0) } + order.filter { silent.contains($0) }
    addresses = Array(order.prefix(Limits.dialAddresses))
  }

  /// Returns the next address to try; nil when all have been started.
  mutating func nextAddress() -> String? {
    guard started < addresses.count else { return nil }
    started += 1
    return addresses[started - 1]
  }

  mutating func receiveFailure(of address: String, _ cause: String) { causes[address] = cause }

  /// True when every address has failed.
  var isExhausted: Bool { causes.count == addresses.count }

  /// Says why no connection to the endpoint stands. Addresses that have not failed count as timed out.
  func failure(_ endpoint: Endpoint) -> String {
    var groups: [(cause: String, addresses: [String])] = []
    for address in addresses {
      let cause = causes[address] ?? "timed out"
      if let known = groups.firstIndex(where: { $0.cause == cause }) {
        groups[known].addresses.append(address)
      } else {
        groups.append((cause, [address]))
      }
    }
    if case .tcp(let host, _) = endpoint, addresses == [host] {
      return "connecting to \(endpoint): \(groups[0].cause)"
    }
    let parts = groups.map { "\($0.cause) at \($0.addresses.joined(separator: ", "))" }
    return "connecting to \(endpoint): \(parts.joined(separator: "; "))"
  }
}
