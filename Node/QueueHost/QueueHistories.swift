import Activity
import AdminMessages
import DataPlane
import Engine
import NodeCore
import Ownership
import Queue

/// The histories of one shard's queues: it holds those of the queues that have left memory, and keeps all within their budget.
///
/// An unloaded queue whose history is pushed out counts its completed calls from zero again in `queue ls`. The node's
/// metrics lose nothing.
final class QueueHistories {
  /// The memory of an ended call's record with its id and texts, and of a history without calls.
  static let callBytes: Int = 320
  private static let historyBytes: Int = 1_536
  /// The ended calls that each queue keeps while its tenant's memory is exhausted.
  private static let callsWhenExhausted: Int = 16

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private let budget: HistoryBudget
  /// The histories of queues that do not exist, and those of unloaded queues. A queue is in at most one of the two, and a
  /// loaded queue is in neither.
  private(set) var retired = RetiredHistories<ChannelRef>()
  private(set) var unloaded = RetiredHistories<(log: ChannelRef, totals: QueueFacts.Totals)>(
    callsExpire: false)
  /// The loaded queues that have ended calls, by their places, and the sum of those calls.
  private var holders: [Int: (queue: HostedQueue, calls: Int)] = [:]
  private var heldCalls: Int = 0
  /// The memory that the node's budget has for `retired` and `unloaded`, by tenant.
  private var countedBytes: [String: Int] = [:]
  private lazy var alarm = LoopAlarm(on: shard.loop) { [unowned self] in sweep { _ in false } }

  init(on shard: Shard) {
    self.shard = shard
    budget = HistoryBudget(
      callsOfNode: shard.node.settings.queueHistoryCalls, loops: shard.node.shardCount)
  }

  var blank: QueueHistory { QueueHistory(recordsCalls: budget.calls > 0) }
  private var isOverBudget: Bool {
    heldCalls + retired.callCount + unloaded.callCount > budget.calls
  }

  func totals(of name: QueueName) -> QueueFacts.Totals { unloaded.log(of: name)?.totals ?? .zero }

  @discardableResult
  func take(_ name: QueueName) -> QueueHistory {
    guard let history = unloaded.take(name) ?? retired.take(name) else { return blank }
    planSweep()
    return history
  }

  /// Takes the history of a queue that is about to leave memory at rest. After a failure it might tell of uncommitted entries.
  func keep(of queue: HostedQueue, isErased: Bool) {
    let name: QueueName = queue.record.name
    let log: ChannelRef = queue.log.channel
    if isErased {
      retired.add(queue.engine.history, of: name, log: log, at: shard.loop.now)
    } else {
      unloaded.add(
        queue.engine.history, of: name, log: (log, queue.engine.totals), at: shard.loop.now)
    }
    planSweep()
  }

  /// Returns whether the history of a deleted queue or lane had the call.
  func eraseRetired(call id: [UInt8], of name: QueueName) -> Bool {
    retired.erase(call: id, of: name)
  }

  func forgetUnloaded(_ name: QueueName) {
    if unloaded.take(name) != nil { planSweep() }
  }

  /// Follows each tick of a queue, and its end.
  func count(_ queue: HostedQueue) {
    if queue.engine.memory == .exhausted {
      queue.engine.history.shrink(to: Self.callsWhenExhausted)
    }
    let calls: Int = queue.isDropped ? 0 : queue.engine.history.usage.calls
    heldCalls += calls - (holders[queue.place]?.calls ?? 0)
    holders[queue.place] = calls > 0 ? (queue, calls) : nil
    if isOverBudget { planSweep() }
  }

  private func planSweep() { alarm.set(by: shard.loop.now.monotonic + .seconds(1)) }

  /// Forgets the histories that have expired, that this shard may not keep, and those that are meant.
  func sweep(dropping isMeant: (ChannelRef) -> Bool) {
    let now: Instant = shard.loop.now.monotonic
    retired.sweep(at: now) { name, log in
      isMeant(log) || !shard.mayWrite(to: log) || name.lane != nil && !shard.regions.hasLane(name)
    }
    unloaded.sweep(at: now) { _, entry in isMeant(entry.log) }
    if isOverBudget { cut() }
    countMemory()
    let expiry: Instant = min(retired.nextExpiry, unloaded.nextExpiry)
    alarm.set(by: max(expiry, now + .seconds(10)))
  }

  private func cut() {
    typealias Holder = (name: QueueName, queue: HostedQueue?)
    var usages: [(name: Holder, usage: HistoryBudget.Usage)] = []
    for (queue, _) in holders.values {
      usages.append(((queue.record.name, queue), queue.engine.history.usage))
    }
    for (name, usage) in retired.usages + unloaded.usages { usages.append(((name, nil), usage)) }
    for (holder, calls) in budget.cuts(among: usages) {
      if let queue = holder.queue {
        queue.engine.history.shrink(to: calls)
        count(queue)
      } else {
        shrink(holder.name, to: calls)
      }
    }
  }

  private func shrink(_ name: QueueName, to calls: Int) {
    retired.shrink(name, to: calls)
    unloaded.shrink(name, to: calls)
  }

  private func countMemory() {
    var bytes: [String: Int] = [:]
    for (name, usage) in retired.usages + unloaded.usages {
      let most: Int = shard.memoryLevels[name.tenant] == .exhausted ? Self.callsWhenExhausted : .max
      if usage.calls > most { shrink(name, to: most) }
      bytes[name.tenant, default: 0] += Self.historyBytes + min(usage.calls, most) * Self.callBytes
    }
    let released: [String: Int] = exchange(&countedBytes, with: bytes).mapValues { -$0 }
    for (tenant, growth) in bytes.merging(released, uniquingKeysWith: +) where growth != 0 {
      shard.node.memory.add(growth, to: .queues, of: tenant)
    }
  }
}
