/// This cluster's tenants and agents that a peer has revoked.
///
/// A revoked guest cannot call a skill, but can still find it if the bounds here leave its name out, if only the skill's policy
/// has revoked it while a rule still matches it, or if its key is unbound and its client omits the header `posthouse-agent`.
struct RevokedGuests {
  /// The bytes that the encoding of an item adds to a name, at most.
  private static let framingBytes = 3

  private var names: [String] = []
  /// The bound of one item's names.
  private var itemBytes = PeerCatalogLimits.deniedBytes
  private var byTenant: [String: (isWhole: Bool, agents: [String])] = [:]
  /// For an export to all tenants.
  private var all: [String] = []

  /// Takes names of the form `tenant` or `tenant/agent`, or nil to keep them, and the count of the peer's exports.
  /// Returns false if `among` answers as before.
  mutating func update(_ given: [String]?, exports: Int) -> Bool {
    // Halving, so that a further export seldom changes the items of all others.
    var bytes = PeerCatalogLimits.deniedBytes
    while bytes * exports > PeerCatalogLimits.deniedBytesOfPeer { bytes /= 2 }
    if bytes == itemBytes, given?.hasSameBytes(as: names) ?? true { return false }
    itemBytes = bytes
    names = given ?? names
    byTenant = [:]
    for name in names {
      let tenant = String(decoding: name.utf8.prefix { $0 != UInt8(ascii: "/") }, as: UTF8.self)
      if tenant == name {
        byTenant[tenant, default: (false, [])].isWhole = true
      } else {
        byTenant[tenant, default: (false, [])].agents.append(name)
      }
    }
    all = guests(of: byTenant.keys.sorted())
    return true
  }

  /// Those who would otherwise find an export with these callers; none stand for all tenants.
  func among(_ callers: [String]) -> [String] {
    if callers.isEmpty || names.isEmpty { return all }
    return guests(of: Set(callers.filter { byTenant[$0] != nil }).sorted())
  }

  /// As many as fit in an item. Whole tenants have precedence.
  private func guests(of tenants: [String]) -> [String] {
    let whole = tenants.filter { byTenant[$0]?.isWhole == true }
    let groups = [whole] + tenants.compactMap { byTenant[$0]?.agents }
    var guests: [String] = []
    var size = 0
    for name in groups.joined() {
      size += name.utf8.count + Self.framingBytes
      if size > itemBytes { break }
      guests.append(name)
    }
    return guests
  }
}

extension [String] {
  /// Agents' names are compared by bytes, whereas `==` unites canonically equivalent spellings.
  func hasSameBytes(as other: [String]) -> Bool {
    elementsEqual(other) { $0.utf8.elementsEqual($1.utf8) }
  }
}
