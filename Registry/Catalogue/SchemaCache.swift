public import ChannelMessages

/// The large schemas that a node has fetched, by the skill's name. The reader compares them with the record's digests.
///
/// The cache has two generations. When the young one has half of the bytes, the old one is dropped.
/// A hit moves to the young one.
public struct SchemaCache: Sendable {
  private let capacityBytes: Int
  private var young: [String: SkillSchemas] = [:]
  private var old: [String: SkillSchemas] = [:]
  /// All that was put into `young`, including what has been replaced since.
  private var youngBytes = 0

  /// By default it holds at least 60 skills with the largest schemas.
  public init(capacityBytes: Int = 32 << 20) { self.capacityBytes = capacityBytes }

  public mutating func schemas(of name: String) -> SkillSchemas? {
    if let found = old[name] { put(found, for: name) }
    return young[name]
  }

  public mutating func put(_ schemas: SkillSchemas, for name: String) {
    remove(name)
    let cost = schemas.input.count + schemas.output.count + CatalogueBudget.overheadBytes
    if youngBytes + cost > capacityBytes / 2 {
      old = exchange(&young, with: [:])
      youngBytes = 0
    }
    young[name] = schemas
    youngBytes += cost
  }

  public mutating func remove(_ name: String) {
    young[name] = nil
    old[name] = nil
  }
}
