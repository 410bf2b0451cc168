/// How often each excuse has kept a check from failing. A run prints the counts, so that no excuse hides a bug in silence.
package struct ExcuseCounts: Codable, Sendable {
  private var counts: [String: Int] = [:]

  package init() {}

  /// One line for each excuse that has applied, by name.
  package var lines: [String] {
    counts.sorted { $0.key < $1.key }.map { "excused \($0.value) times: \($0.key)" }
  }

  /// Is called where a check would fail without the excuse. `name` has the finding and its cause, as in
  /// "a message is lost: a restore".
  package mutating func count(_ name: String) { counts[name, default: 0] += 1 }

  /// Returns `applies`, and counts the excuse if it does.
  package mutating func allows(_ name: String, if applies: Bool) -> Bool {
    if applies { count(name) }
    return applies
  }

  package mutating func add(_ other: ExcuseCounts) {
    counts.merge(other.counts, uniquingKeysWith: +)
  }
}
