/// This cluster's tenants and agents that a peer has revoked.
struct RevokedGuests {
  private let byTenant: [String: [String]]
  /// For an export to all tenants.
  private let all: [String]

  /// `names`: `tenant` or `tenant/agent`.
  init(_ names: [String] = []) {
    byTenant = Dictionary(grouping: names) {
      String(decoding: $0.utf8.prefix { $0 != UInt8(ascii: "/") }, as: UTF8.self)
    }
    all = Self.bounded(names)
  }

  /// Those who would otherwise find an export with these callers; none stand for all tenants.
  func among(_ callers: [String]) -> [String] {
    callers.isEmpty ? all : Self.bounded(Set(callers).sorted().flatMap { byTenant[$0] ?? [] })
  }

  /// Whole tenants have precedence.
  private static func bounded(_ names: [String]) -> [String] {
    let isAgent: (String) -> Bool = { $0.utf8.contains(UInt8(ascii: "/")) }
    var size = 0
    return (names.filter { !isAgent($0) } + names.filter(isAgent)).filter {
      size += $0.utf8.count
      return size <= PeerCatalogLimits.deniedBytes
    }
  }
}
