public import Activity
public import AdminMessages
public import Base

/// The histories of queues that have left memory for lack of use. Clients choose their names freely, so each tenant has a
/// bound of its own. `Log` is the host's handle of a queue's log.
public struct RetiredHistories<Log> {
  private final class Entry {
    let name: QueueName
    let log: Log
    let until: Instant
    var history: QueueHistory

    init(name: QueueName, log: Log, until: Instant, history: QueueHistory) {
      self.name = name
      self.log = log
      self.until = until
      self.history = history
    }
  }

  /// The oldest first. No list is empty.
  private var byTenant: [String: [Entry]] = [:]
  private var count = 0
  /// The ended calls in all histories.
  public private(set) var callCount = 0

  private let callsExpire: Bool

  /// Unless `callsExpire`, a history with calls stays until others push it out.
  public init(callsExpire: Bool = true) { self.callsExpire = callsExpire }

  /// Forgets an ended call, and returns whether there was a record.
  public mutating func erase(call id: [UInt8], of name: QueueName) -> Bool {
    guard let entry = byTenant[name.tenant]?.first(where: { $0.name == name }) else { return false }
    callCount -= entry.history.usage.calls
    defer { callCount += entry.history.usage.calls }
    return entry.history.erase(id, of: nil)
  }

  public var isEmpty: Bool { count == 0 }
  public var names: [QueueName] { entries.map(\.name) }
  public var nextExpiry: Instant { entries.reduce(.distantFuture) { min($0, $1.until) } }
  public var unserved: [QueueName] { entries.filter(\.history.isUnserved).map(\.name) }
  public var usages: [(name: QueueName, usage: HistoryBudget.Usage)] {
    entries.map { ($0.name, $0.history.usage) }
  }
  private var entries: some Sequence<Entry> { byTenant.values.joined() }

  public subscript(name: QueueName) -> QueueHistory? {
    byTenant[name.tenant]?.first { $0.name == name }?.history
  }

  public func log(of name: QueueName) -> Log? {
    byTenant[name.tenant]?.first { $0.name == name }?.log
  }

  /// The name must have been taken out before.
  public mutating func add(_ history: QueueHistory, of name: QueueName, log: Log, at now: Now) {
    var history = history
    history.expire(hasCallers: false, at: now)
    if history.isEmpty, callsExpire || history.departed.recent(at: now.monotonic).isEmpty { return }
    let expiry: Instant = (history.unsent.askedAt ?? now.monotonic) + HistoryLimits.retention
    let until: Instant = callsExpire || history.isEmpty ? expiry : .distantFuture
    byTenant[name.tenant, default: []].append(
      Entry(name: name, log: log, until: until, history: history))
    count += 1
    callCount += history.usage.calls
    if let victim = surplus(afterAddingTo: name.tenant) { take(victim) }
  }

  /// The history that expires first, of the tenant that is over its bound or has the most.
  private func surplus(afterAddingTo tenant: String) -> QueueName? {
    var list: [Entry] = byTenant[tenant] ?? []
    if list.count <= HistoryLimits.retiredQueuesOfTenant {
      guard count > HistoryLimits.retiredQueues else { return nil }
      list = byTenant.values.max { ($0.count, $1[0].until) < ($1.count, $0[0].until) } ?? []
    }
    return list.min { $0.until < $1.until }?.name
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

  /// The selected calls of each history that has some.
  public func calls(_ selection: CallSelection, at now: Now) -> [(
    name: QueueName, calls: [AdminCallRecord]
  )] {
    entries.compactMap {
      let records: [CallRecord] = $0.history.records(selection, at: now)
      return records.isEmpty
        ? nil : ($0.name, $0.history.messages(of: records, in: $0.name, at: now))
    }
  }

  private func index(of name: QueueName) -> Int? {
    byTenant[name.tenant]?.firstIndex { $0.name == name }
  }
}
