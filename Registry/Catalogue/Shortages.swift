/// The claims that are listed by name alone or not at all. Their records are not in memory: their queues report them again.
struct Shortages: Sendable {
  /// The memory of a claim and its shortage, beyond the name.
  static let entryBytes: Int = 256
  /// One review fills at most this part of the free space, because other nodes fill the same space at the same time.
  private static let refillDivisor: Int = 16

  /// By share and name, the further bytes that the whole item requires. No share is empty.
  private var missing: [String: [String: Int]] = [:]
  private(set) var count: Int = 0

  var example: String? { missing.first?.value.first?.key }

  subscript(name: String) -> Int? {
    get { missing.isEmpty ? nil : missing[CatalogueBudget.share(of: name)]?[name] }
    set {
      let share: String = CatalogueBudget.share(of: name)
      count += (newValue == nil ? 0 : 1) - (self[name] == nil ? 0 : 1)
      missing[share, default: [:]][name] = newValue
      if missing[share]?.isEmpty == true { missing[share] = nil }
    }
  }

  /// Returns up to `limit` names whose items fit together. It looks at a few names of each share.
  func fitting(_ limit: Int, in budget: CatalogueBudget) -> [String] {
    var planned: CatalogueBudget = budget
    var names: [String] = []
    for (share, items) in missing.sorted(by: { $0.key < $1.key })
    where planned.allows(1, in: share, for: .newRecord) {
      for (name, bytes) in items.prefix(max(limit / missing.count, 4)).sorted(by: <)
      where planned.allows(bytes, in: share, for: .newRecord) {
        names.append(name)
        planned.add(bytes, to: share)
        let isEnough: Bool = planned.total - budget.total > budget.free / Self.refillDivisor
        if isEnough || names.count == limit { return names }
      }
    }
    return names
  }
}
