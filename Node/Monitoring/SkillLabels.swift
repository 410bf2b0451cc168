public import Base

/// Chooses the skills that have a label of their own in `/metrics`, and keeps the counters of the labels.
///
/// An event is added to exactly one counter: its skill's if that has a label at the scrape, or else `other`. So no counter
/// falls, whichever skills come and go. A skill that regains its label continues where it stopped.
///
/// Prometheus' `rate` misses the first value of a new series, so totals should come from the metrics without this label.
public struct SkillLabels<Counts: AdditiveArithmetic & Sendable>: Sendable {
  /// A skill at one scrape.
  public struct Reading: Sendable {
    /// Its events since the scrape before.
    public var growth = Counts.zero
    /// The calls among those events.
    public var calls = 0
    /// The calls that wait, run or are dead letters.
    public var openCalls = 0

    public init() {}
  }

  private struct Skill {
    /// Recent calls, which fade with `fadeTime`.
    var calls = 0.0
    var openCalls = 0
    var seen: Instant
    var weight: Double { calls + Double(openCalls) }
  }

  /// Labels of a node. A label with the longest name takes under 16 KiB, so that `/metrics` stays under 2 MiB.
  public static var limit: Int { 100 }
  /// The time constant with which calls lose their weight, and the time for which a skill that has left the node is remembered.
  private static var fadeTime: Interval { .minutes(5) }

  /// The events of skills without a label.
  public private(set) var other = Counts.zero
  private let limit: Int
  private var skills: [String: Skill] = [:]
  /// The counts of the skills that have had a label.
  private var counts: [String: Counts] = [:]
  private var labels: Set<String> = []

  public init(limit: Int = Self.limit) { self.limit = limit }

  /// The skills that have a label, by name.
  public var labelled: [(name: String, counts: Counts)] {
    labels.sorted().map { ($0, counts[$0] ?? .zero) }
  }

  /// Takes a scrape of the node's skills, or a `SkillSample` of them. `unnamed`: the events of all other skills.
  public mutating func receive(_ readings: [String: Reading], unnamed: Counts, at now: Instant) {
    for (name, skill) in skills where readings[name] == nil {
      skills[name] = Skill(seen: skill.seen)
      guard counts[name] == nil || now - skill.seen >= Self.fadeTime else { continue }
      skills[name] = nil
      counts[name] = nil
      labels.remove(name)
    }
    let fade = Double(Self.fadeTime.nanoseconds)
    for (name, reading) in readings {
      let earlier = skills[name].map {
        $0.calls * fade / (fade + Double((now - $0.seen).nanoseconds))
      }
      skills[name] = Skill(
        calls: (earlier ?? 0) + Double(reading.calls), openCalls: reading.openCalls, seen: now)
    }
    assignLabels()
    other += unnamed
    for (name, reading) in readings {
      if labels.contains(name) {
        counts[name, default: .zero] += reading.growth
      } else {
        other += reading.growth
      }
    }
  }

  /// A skill takes another's label only with twice its weight, as each change makes new series in Prometheus.
  private mutating func assignLabels() {
    let hasFreeLabel = labels.count < limit
    var candidates = skills.lazy.map { (weight: $1.weight, name: $0) }
      .filter { [labels] in (hasFreeLabel || $0.weight >= 1) && !labels.contains($0.name) }
      .sorted { ($0.weight, $1.name) < ($1.weight, $0.name) }
    while labels.count < limit, let next = candidates.popLast() { labels.insert(next.name) }
    let holders = labels.map { (weight: skills[$0]?.weight ?? 0, name: $0) }.sorted { $0 < $1 }
    for (holder, candidate) in zip(holders, candidates.reversed())
    where candidate.weight >= max(1, 2 * holder.weight) {
      labels.remove(holder.name)
      labels.insert(candidate.name)
    }
  }
}
