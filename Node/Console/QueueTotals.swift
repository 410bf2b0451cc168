import Activity
public import AdminMessages

extension [AdminQueue] {
  /// Returns one row for each skill, by name, from rows of its main queue and its lanes. Rows may be sums already.
  public var totalsBySkill: [AdminQueue] {
    if count < 2 { return self }
    // Rows are large, so their places are sorted.
    let names: [String] = map { $0.name }
    var skills: [AdminQueue] = []
    skills.reserveCapacity(count)
    for index in indices.sorted(by: { names[$0] < names[$1] }) {
      let isKnown: Bool = skills.last?.name == names[index]
      skills.append(isKnown ? AdminQueue.sum(skills.removeLast(), self[index]) : self[index])
    }
    return skills
  }
}

extension AdminListQueuesResponse {
  /// Merges the pages of several nodes or loops. It ends where the first of them is cut, as later skills may lack a part.
  public init(merging pages: [Self], rows: Int) {
    let end: String = pages.map(\.next).filter { !$0.isEmpty }.min() ?? ""
    let skills = pages.flatMap(\.queues).totalsBySkill.prefix { end.isEmpty || $0.name <= end }
    self.init(
      queues: Array(skills.prefix(rows)), next: skills.count > rows ? skills[rows - 1].name : end)
  }
}

extension AdminQueueLane {
  /// The counts of a lane, which its skill's totals include.
  public init(_ queue: AdminQueue, in region: String) {
    self.init(
      region: region, node: queue.node, workers: queue.workers, waiting: queue.waiting,
      running: queue.running, dead: queue.dead, completed: queue.completed,
      asking: queue.figures?.asking ?? 0, failedJobs: queue.figures?.failedJobs ?? 0)
  }
}

extension AdminQueue {
  private static func sumOfCounts(_ first: Self, _ second: Self) -> Self {
    var sum = first
    // The same workers attach to all of a skill's queues.
    sum.workers = max(first.workers, second.workers)
    sum.slots = max(first.slots, second.slots)
    sum.oldestWaitingNs = max(first.oldestWaitingNs, second.oldestWaitingNs)
    sum.waiting &+= second.waiting
    sum.running &+= second.running
    sum.finished &+= second.finished
    sum.dead &+= second.dead
    sum.bytes &+= second.bytes
    sum.completed &+= second.completed
    sum.failed &+= second.failed
    sum.retries &+= second.retries
    if let more = second.figures { sum.figures = first.figures?.merged(with: more) ?? more }
    // A lane's copy of the pause may be out of date.
    if !first.node.isEmpty { sum.figures?.paused = first.figures?.paused ?? false }
    return sum
  }

  /// The node and the terms are those of the main queue.
  fileprivate static func sum(_ first: Self, _ second: Self) -> Self {
    var sum = first.node.isEmpty ? sumOfCounts(second, first) : sumOfCounts(first, second)
    sum.lanes = (first.lanes + second.lanes).sorted { $0.region < $1.region }
    sum.changes = first.changes + second.changes
    sum.deadLetters = (first.deadLetters + second.deadLetters).sorted {
      $0.createdUnixNs < $1.createdUnixNs
    }
    return sum
  }
}
