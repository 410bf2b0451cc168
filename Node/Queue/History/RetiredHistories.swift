public import Activity
public import AdminMessages
public import Base

/// The histories of queues that have left memory for lack of use: idle lanes, expired queues, and skills that nobody serves.
/// Callers choose those names freely, so each tenant has a bound of its own. `Log` is the host's handle of a queue's log.
public struct RetiredHistories<Log> {
  private struct Entry {
    let name: QueueName
    let log: Log
    let until: Instant
    var history: QueueHistory
  }

  /// The oldest first. No list is empty.
  private var byTenant: [String: [Entry]] = [:]
  private var count = 0
  /// The ended calls in all histories.
  public private(set) var callCount = 0

  public init() {}

  public var isEmpty: Bool { count == 0 }
  public var unserved: [QueueName] { entries.filter(\.history.isUnserved).map(\.name) }
  public var usages: [(name: QueueName, usage: HistoryBudget.Usage)] {
    entries.map { ($0.name, $0.history.usage) }
  }
  private var entries: some Sequence<Entry> { byTenant.values.joined() }

  public subscript(name: QueueName) -> QueueHistory? {
    byTenant[name.tenant]?.first { $0.name == name }?.history
  }

  /// The name must have been taken out before.
  public mutating func add(_ history: QueueHistory, of name: QueueName, log: Log, at now: Now) {
    var history = history
    history.expire(hasCallers: false, at: now)
    if history.isEmpty { return }
    if let own = byTenant[name.tenant], own.count >= HistoryLimits.retiredQueuesOfTenant {
      take(own[0].name)
    } else if count >= HistoryLimits.retiredQueues,
      let largest = byTenant.values.max(by: { ($0.count, $1[0].until) < ($1.count, $0[0].until) })
    {
      take(largest[0].name)
    }
    let until = (history.unsent.askedAt ?? now.monotonic) + HistoryLimits.retention
    byTenant[name.tenant, default: []].append(
      Entry(name: name, log: log, until: until, history: history))
    count += 1
    callCount += history.usage.calls
  }

  @discardableResult
  public mutating func take(_ name: QueueName) -> QueueHistory? {
    guard let at = index(of: name) else { return nil }
    let history = byTenant[name.tenant]!.remove(at: at).history
    if byTenant[name.tenant]!.isEmpty { byTenant[name.tenant] = nil }
    count -= 1
    callCount -= history.usage.calls
    return history
  }

  public mutating func shrink(_ name: QueueName, to calls: Int) {
    guard let at = index(of: name) else { return }
    callCount -= byTenant[name.tenant]![at].history.usage.calls
    byTenant[name.tenant]![at].history.shrink(to: calls)
    callCount += byTenant[name.tenant]![at].history.usage.calls
  }

  /// Forgets the histories that have expired, and those that the host may no longer keep.
  public mutating func sweep(at now: Instant, dropping isMeant: (QueueName, Log) -> Bool) {
    for entry in entries.filter({ $0.until <= now || isMeant($0.name, $0.log) }) {
      take(entry.name)
    }
  }

  public func calls(_ selection: CallSelection, at now: Now) -> [AdminCallRecord] {
    entries.flatMap {
      $0.history.messages(of: $0.history.records(selection, at: now), in: $0.name, at: now)
    }
  }

  private func index(of name: QueueName) -> Int? {
    byTenant[name.tenant]?.firstIndex { $0.name == name }
  }
}
