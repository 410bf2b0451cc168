/// The memory of the items that a node shows, for each tenant or peer and in all.
///
/// A share is a multiple of the free space (Choudhury and Hahne's dynamic thresholds). So one tenant can use most of the
/// catalogue, and some space is always left for the next one.
///
/// A tenant that is alone can list items in full up to 75 % of the capacity, and by name up to 83 %. Beyond 89 %, as when a
/// smaller node joins, its items lose their records and then their names. An item that is listed by name has no signed
/// record, so agents that trust the tenant's root leave it out of their results. A skill that does not fit can still be
/// called. A node of version 0.3.0 has fixed bounds of its own, and ignores capacities.
struct CatalogueBudget: Sendable {
  /// The multiple of the free space up to which a share may grow for a purpose. The gaps keep items from flapping.
  enum Level: Int {
    case newRecord = 3
    case name = 5
    /// Beyond it, a large share loses items.
    case retained = 8
  }

  var capacity: Int
  private var shares: [String: Int] = [:]
  private(set) var total: Int = 0

  init(capacity: Int) { self.capacity = capacity }

  var free: Int { capacity - total }

  var hasExcess: Bool { isExcessive(total) && shares.values.contains(where: isExcessive) }

  /// The tenant of a name, or `@cluster`: a peer can invent any number of tenants.
  static func share(of name: String) -> String {
    let bytes: String.UTF8View = name.utf8
    if let at = bytes.firstIndex(of: UInt8(ascii: "@")) { return String(name[at...]) }
    return String(name[..<(bytes.firstIndex(of: UInt8(ascii: "/")) ?? name.endIndex)])
  }

  mutating func add(_ bytes: Int, to share: String) {
    let sum: Int = shares[share, default: 0] + bytes
    shares[share] = sum == 0 ? nil : sum
    total += bytes
  }

  func allows(_ growth: Int, in share: String, for level: Level) -> Bool {
    growth <= 0 || shares[share, default: 0] + growth <= level.rawValue * (free - growth)
  }

  func hasExcess(in share: String) -> Bool { isExcessive(shares[share, default: 0]) }

  /// Without free space every share is over its level, so those below the mean are spared.
  private func isExcessive(_ bytes: Int) -> Bool {
    bytes > Level.retained.rawValue * free && bytes * shares.count >= total
  }
}
