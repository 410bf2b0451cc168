import NodeCore
import Queue

/// Adds up the events of one shard's queues. It looks only at the queues that have had an input since its last look.
final class QueueTally {
  private var sum = QueueFacts.Totals()
  private var growth = CallGrowth()
  /// By the queues' places: the totals that are in `sum`, unless they are zero, and the queues that may have more.
  private var counted: [Int: QueueFacts.Totals] = [:]
  private var changed: [Int: HostedQueue] = [:]

  var totals: QueueFacts.Totals {
    gather()
    return sum
  }

  func takeGrowth() -> CallGrowth {
    gather()
    return exchange(&growth, with: CallGrowth())
  }

  /// The queue goes on from totals that were counted before its unloading.
  func resume(_ queue: HostedQueue, from totals: QueueFacts.Totals) {
    if totals != .zero { counted[queue.place] = totals }
  }

  func noteChange(of queue: HostedQueue) {
    if exchange(&queue.isTallied, with: false) { changed[queue.place] = queue }
  }

  func remove(_ queue: HostedQueue) {
    growth.add(count(queue), ofDropped: queue.record.name)
    counted[queue.place] = nil
    changed[queue.place] = nil
  }

  private func gather() {
    for queue in exchange(&changed, with: [:]).values {
      growth.add(count(queue), of: queue.record.name)
    }
  }

  /// Returns the new events.
  private func count(_ queue: HostedQueue) -> QueueFacts.Totals {
    queue.isTallied = true
    let totals: QueueFacts.Totals = queue.engine.totals
    guard totals != .zero else { return .zero }
    let events: QueueFacts.Totals =
      totals - (counted.updateValue(totals, forKey: queue.place) ?? .zero)
    sum += events
    return events
  }
}
