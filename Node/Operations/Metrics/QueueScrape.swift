import DataPlane
import Monitoring
import NodeCore
import Queue

/// The figures of this node's queues at one scrape.
struct QueueScrape: Sendable {
  /// The `totals` of each skill are its events since the scrape before.
  private(set) var skills: SkillSample<QueueFacts>
  /// The events of skills whose names were not stored.
  private(set) var unnamed: QueueFacts.Totals = .zero
  /// The gauges of all queues, and their events since the node started.
  private(set) var sum: QueueFacts = .empty
  private(set) var census: QueueCensus = (0, 0, 0)

  init(labelled: Set<String> = []) {
    skills = SkillSample(labelled: labelled, size: 2 * SkillRows.Labels.limit, zero: .empty) {
      $0.addGauges(of: $1)
      $0.totals += $1.totals
    }
  }

  /// Gathers in slices. `done` runs on loop 0.
  static func take(
    of node: any OperatedNode, labelled: Set<String>,
    _ done: @escaping @Sendable (QueueScrape) -> Void
  ) {
    let scrape: Guarded<QueueScrape> = Guarded(QueueScrape(labelled: labelled))
    node.visitShards { shard, next in
      let growth: CallGrowth = shard.queues.takeGrowth()
      scrape.change { $0.addCounts(of: shard.queues, unnamed: growth.unnamed) }
      shard.loop.visitInSlices(growth.bySkill[...]) { skill in
        scrape.change { $0.add(skill.value, of: skill.key) }
      } then: {
        shard.queues.survey(visit: { view in scrape.change { $0.add(view) } }, done: next)
      }
    } then: {
      done(scrape.value)
    }
  }

  private mutating func addCounts(of queues: any ShardQueues, unnamed events: QueueFacts.Totals) {
    unnamed += events
    sum.totals += queues.totals
    census.skills += queues.census.skills
    census.lanes += queues.census.lanes
    census.loaded += queues.census.loaded
  }

  private mutating func add(_ events: QueueFacts.Totals, of skill: QueueName) {
    var facts: QueueFacts = .empty
    facts.totals = events
    skills.add(facts, weight: facts.recentCalls, of: skill.description)
  }

  private mutating func add(_ queue: QueueView) {
    if queue.isUnserved { return }
    var facts: QueueFacts = .empty
    facts.addGauges(of: queue.facts)
    // A lane's workers and its pause are at its main queue too.
    if queue.name.lane != nil {
      facts.workers = 0
      facts.slots = 0
      facts.pausedQueues = 0
    }
    sum.addGauges(of: facts)
    skills.add(facts, weight: facts.backlog, of: queue.name.main.description)
  }
}

extension QueueFacts {
  /// These two give a skill its claim to a label.
  var recentCalls: Int { max(totals.submitted, totals.completed + totals.failed) }
  var backlog: Int { waiting + asking + running + failedJobs + dead + pausedQueues }

  mutating func addGauges(of other: QueueFacts) {
    waiting += other.waiting
    asking += other.asking
    running += other.running
    dead += other.dead
    failedJobs += other.failedJobs
    setAsideWorkers += other.setAsideWorkers
    workers += other.workers
    slots += other.slots
    pausedQueues += other.pausedQueues
    oldestWaitingMilliseconds = max(oldestWaitingMilliseconds, other.oldestWaitingMilliseconds)
  }
}
