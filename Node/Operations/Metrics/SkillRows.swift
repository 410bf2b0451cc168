import Monitoring
import NodeCore
import Queue

/// The figures under each value of the label `skill`.
struct SkillRows: Sendable {
  typealias Row = (name: String, facts: QueueFacts)
  typealias Labels = SkillLabels<QueueFacts.Totals>

  /// Stands for all skills without a label. A skill's name has a slash, so none has this one.
  private static let other = "other"

  private var labels = Labels()
  private(set) var rows: [Row] = []

  var labelled: Set<String> { Set(labels.labelled.map(\.name)) }

  mutating func receive(_ scrape: QueueScrape, at now: Instant) {
    let readings: [String: Labels.Reading] = scrape.skills.named.mapValues { _, facts in
      var reading: Labels.Reading = Labels.Reading()
      reading.growth = facts.totals
      reading.calls = facts.recentCalls
      reading.openCalls = facts.backlog
      return reading
    }
    labels.receive(readings, unnamed: scrape.unnamed + scrape.skills.rest.totals, at: now)
    rows = (labels.labelled + [(Self.other, labels.other)]).map { name, totals in
      var facts = QueueFacts.empty
      facts.totals = totals
      return (name, facts)
    }
    let places = Dictionary(uniqueKeysWithValues: zip(rows.map(\.name), rows.indices))
    let otherRow: Int = rows.count - 1
    rows[otherRow].facts.addGauges(of: scrape.skills.rest)
    for (name, skill) in scrape.skills.named {
      rows[places[name] ?? otherRow].facts.addGauges(of: skill.figures)
    }
  }
}
