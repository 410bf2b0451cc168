import Base
public import ChannelMessages

/// The state of a queue that the catalogue shows.
public enum SkillReport: Sendable, Equatable {
  indirect case listed(CatalogueEntry, SkillSchemas)
  /// The skill is unlisted, or the queue does not exist.
  case unlisted
}

/// Decides when the catalogue hears of a queue: only after a change, and at a bounded rate.
struct SkillReporter {
  /// A token bucket of three reports, and one more each second. So a flapping worker cannot flood the gossip.
  private static let ticksPerReport = 1_000 / Limits.queueTickMilliseconds
  private static let burstTicks = 3 * ticksPerReport

  private var last: SkillReport?
  private var mayHaveChanged = false
  private var creditTicks = burstTicks

  mutating func noteChange() { mayHaveChanged = true }

  /// Makes the next report due even if nothing has changed.
  mutating func repeatReport() {
    last = nil
    mayHaveChanged = true
  }

  mutating func tick() { creditTicks = min(creditTicks + 1, Self.burstTicks) }

  /// The catalogue has the present state.
  var isCurrent: Bool { !mayHaveChanged }
  var isAtRest: Bool { !mayHaveChanged && creditTicks == Self.burstTicks }
  var isDue: Bool { mayHaveChanged && creditTicks >= Self.ticksPerReport }

  /// Requires `isDue`. Returns nil if the last report still holds.
  mutating func nextReport(of name: QueueName, _ terms: Terms?, workers: [Worker]) -> SkillReport? {
    invariant(isDue, "no report of queue \(name) is due")
    mayHaveChanged = false
    var report = SkillReport.unlisted
    if let terms, terms.isListed {
      let regions = Dictionary(grouping: workers, by: \.region).sorted { $0.key < $1.key }
        .map { RegionWorkers(region: $0.key, workers: UInt32($0.value.count)) }
      let entry = CatalogueEntry(
        name: name.description, signed: terms.listing?.signed, regions: regions,
        callers: terms.config.callers)
      report = .listed(entry, terms.listing?.schemas ?? SkillSchemas())
    }
    guard exchange(&last, with: report) != report else { return nil }
    creditTicks -= Self.ticksPerReport
    return report
  }
}
