/// The bytes of the items that a node shows, for each tenant or peer and in all.
///
/// Only the node that issues an item applies the bounds. If a merge refused items, nodes would differ for ever.
struct CatalogueBudget: Sendable {
  /// The cost of an item beyond its encoding.
  static let overheadBytes = 512
  /// The cost of each caller or export tag beyond the first `freeLabels`: its few bytes can take a posting list in the index.
  static let labelBytes = 32
  static let freeLabels = 16

  private let settings: CatalogueSettings
  private var shares: [Substring: Int] = [:]
  private(set) var total = 0

  init(_ settings: CatalogueSettings) { self.settings = settings }

  /// The tenant of a name, or `@cluster`: a peer can invent any number of tenants.
  private static func share(of name: String) -> Substring {
    name.firstIndex(of: "@").map { name[$0...] } ?? name.prefix { $0 != "/" }
  }

  mutating func add(_ bytes: Int, for name: String) {
    let share = Self.share(of: name)
    let sum = shares[share, default: 0] + bytes
    shares[share] = sum == 0 ? nil : sum
    total += bytes
  }

  /// Whether an item may grow by so many bytes. The reserve is a further quarter of each bound.
  func allows(_ growth: Int, for name: String, usingReserve: Bool) -> Bool {
    func fits(_ used: Int, _ bound: Int) -> Bool {
      used + growth <= bound + (usingReserve ? bound / 4 : 0)
    }
    return growth <= 0
      || fits(shares[Self.share(of: name), default: 0], settings.shareBytes)
        && fits(total, settings.totalBytes)
  }
}
