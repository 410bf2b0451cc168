internal import Base
internal import SkillItems

/// Work that waits, with one value at most for each skill. The tenants and peers take turns.
public struct SkillBacklog<Value> {
  /// Has the names of `lines`. The value is nil after `take`.
  private var values: NameMap<Value?>
  /// No line is empty, and `order` has each line's share once.
  private var lines: [String: Fifo<String>] = [:]
  private var order = Fifo<String>()

  public init(seed: UInt64) { values = NameMap(seed: seed) }

  public var isEmpty: Bool { order.isEmpty }
  public var count: Int { values.count }

  /// Replaces the skill's earlier value, in its place.
  public mutating func put(_ value: Value, for name: String) {
    let before: Int = values.count
    values[name] = .some(value)
    if values.count == before { return }
    let share: String = CatalogueBudget.share(of: name)
    if lines[share] == nil { order.append(share) }
    lines[share, default: Fifo()].append(name)
  }

  /// Takes a skill's value ahead of its turn.
  public mutating func take(_ name: String) -> Value? {
    guard case let value?? = values[name] else { return nil }
    values[name] = .some(nil)
    return value
  }

  public mutating func next() -> (name: String, value: Value)? {
    while let share = order.pop(), let name = lines[share]?.pop() {
      if lines[share]?.isEmpty == true { lines[share] = nil } else { order.append(share) }
      if case let value?? = values.remove(name) { return (name, value) }
    }
    return nil
  }
}
