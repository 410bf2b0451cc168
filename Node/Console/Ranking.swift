/// Keeps the `ConsoleLimits.rows` entries with the highest scores. Of equal scores the first wins.
public struct Ranking<Entry: Sendable>: Sendable {
  private var retained: [(score: Double, entry: Entry)] = []

  public init() {}

  /// Highest score first.
  public var entries: [Entry] { retained.map(\.entry) }

  /// Evaluates `entry` only if its score earns a place.
  public mutating func offer(_ score: Double, _ entry: @autoclosure () -> Entry) {
    if retained.count == ConsoleLimits.rows {
      guard score > retained[retained.count - 1].score else { return }
      retained.removeLast()
    }
    retained.insert(
      (score, entry()), at: retained.firstIndex { $0.score < score } ?? retained.count)
  }
}
