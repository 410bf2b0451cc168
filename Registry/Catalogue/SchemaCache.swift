public import ChannelMessages

/// The large schemas that a node has seen lately, by the skill's name. The reader compares them with the record's digests.
///
/// The cache has two generations. When the young one has half of the bytes, the old one is dropped.
/// A hit moves to the young one.
public struct SchemaCache: Sendable {
  /// The memory of an entry beyond its schemas.
  private static let entryBytes: Int = 512

  private let capacityBytes: Int
  private var young: [String: SkillSchemas] = [:]
  private var old: [String: SkillSchemas] = [:]
  /// All that was put into `young`, including what has been replaced since.
  private var youngBytes = 0
  private var memoryGrowth: [String: Int] = [:]

  public init(capacityBytes: Int) { self.capacityBytes = capacityBytes }

  public mutating func schemas(of name: String) -> SkillSchemas? {
    if let found = old[name] { put(found, for: name) }
    return young[name]
  }

  public mutating func put(_ schemas: SkillSchemas, for name: String) {
    remove(name)
    let cost: Int = Self.cost(of: schemas)
    if youngBytes + cost > capacityBytes / 2 {
      for (name, dropped) in old { count(-Self.cost(of: dropped), for: name) }
      old = exchange(&young, with: [:])
      youngBytes = 0
    }
    young[name] = schemas
    youngBytes += cost
    count(cost, for: name)
  }

  public mutating func remove(_ name: String) {
    guard let schemas = young.removeValue(forKey: name) ?? old.removeValue(forKey: name) else {
      return
    }
    count(-Self.cost(of: schemas), for: name)
  }

  /// By tenant or `@cluster`, the change of its memory since the last call.
  public mutating func takeMemoryGrowth() -> [String: Int] { exchange(&memoryGrowth, with: [:]) }

  private static func cost(of schemas: SkillSchemas) -> Int {
    schemas.input.count + schemas.output.count + entryBytes
  }

  private mutating func count(_ bytes: Int, for name: String) {
    memoryGrowth[CatalogueBudget.share(of: name), default: 0] += bytes
  }
}
