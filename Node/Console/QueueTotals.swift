import Activity
public import AdminMessages

extension [AdminQueue] {
  /// Returns one row for each skill, by name, from rows of its main queue and its lanes. Rows may be sums already.
  public var totalsBySkill: [AdminQueue] {
    Dictionary(map { ($0.name, $0) }, uniquingKeysWith: AdminQueue.sum).values
      .sorted { $0.name < $1.name }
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
    sum.deadLetters = (first.deadLetters + second.deadLetters).sorted {
      $0.createdUnixNs < $1.createdUnixNs
    }
    return sum
  }
}
