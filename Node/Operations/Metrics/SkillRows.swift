import DataPlane
import Monitoring
import NodeCore
import Queue

/// The figures under each value of the label `skill`.
struct SkillRows: Sendable {
  typealias Row = (name: String, facts: QueueFacts)
  private typealias Labels = SkillLabels<QueueFacts.Totals>

  /// Stands for all skills without a label. A skill's name has a slash, so none has this one.
  private static let other = "other"

  private var labels = Labels()
  private(set) var rows: [Row] = []

  /// Takes the node's queues and lanes, and each shard's events since the scrape before.
  mutating func receive(_ queues: [QueueView], _ growth: [CallGrowth], at now: Instant) {
    let named = queues.map(\.name.main.description)
    var readings: [String: Labels.Reading] = [:]
    for (name, queue) in zip(named, queues) {
      readings[name, default: Labels.Reading()].openCalls +=
        queue.facts.waiting + queue.facts.running + queue.facts.dead + queue.facts.pausedQueues
    }
    for (name, events) in growth.flatMap(\.bySkill) {
      readings[name.description, default: Labels.Reading()].growth += events
      readings[name.description]?.calls += max(events.submitted, events.completed + events.failed)
    }
    labels.receive(readings, unnamed: growth.reduce(.zero) { $0 + $1.unnamed }, at: now)
    rows = (labels.labelled + [(Self.other, labels.other)]).map { name, totals in
      var facts = QueueFacts.empty
      facts.totals = totals
      return (name, facts)
    }
    let places = Dictionary(uniqueKeysWithValues: zip(rows.map(\.name), rows.indices))
    for (name, queue) in zip(named, queues) {
      addGauges(of: queue, toRow: places[name] ?? rows.count - 1)
    }
  }

  private mutating func addGauges(of queue: QueueView, toRow at: Int) {
    rows[at].facts.waiting += queue.facts.waiting
    rows[at].facts.running += queue.facts.running
    rows[at].facts.dead += queue.facts.dead
    rows[at].facts.failedJobs += queue.facts.failedJobs
    rows[at].facts.setAsideWorkers += queue.facts.setAsideWorkers
    // A lane's workers and its pause are at its main queue too.
    guard queue.name.lane == nil else { return }
    rows[at].facts.workers += queue.facts.workers
    rows[at].facts.slots += queue.facts.slots
    rows[at].facts.pausedQueues += queue.facts.pausedQueues
  }
}
