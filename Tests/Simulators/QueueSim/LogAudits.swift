import Base
import ChannelMessages
import Codec
import Queue

/// Gives the entries that one owner writes to the audits, in the order of the engine's decisions.
final class LogAudits {
  let limits = LimitAudit()
  var schedule: ScheduleAudit?
  var order: OrderAudit?
  /// The operator's change that has not been answered.
  private(set) var change: JobChange?
  private var changeViolation: String?
  private let isLane: Bool
  /// The entries among the engine's effects that the audits have seen.
  private var audited: [[UInt8]] = []

  init(of log: SimLog, isLane: Bool) {
    self.isLane = isLane
    for entry in log.entries.compactMap({ try? QueueEntry(decoding: $0.bytes) }) {
      limits.apply(entry)
    }
  }

  var violation: String? { limits.violation ?? order?.violation ?? changeViolation }

  func begin(_ next: JobChange) {
    invariant(change == nil, "two changes overlap")
    change = next
    next.begin(with: limits.rows)
  }

  func endChange(count: Int) {
    changeViolation = changeViolation ?? change.take()?.end(count: count)
  }

  func noteEffectsTaken() { audited = [] }

  /// Follows each call of the engine.
  func review(_ effects: [QueueEffect], at now: Now) {
    if effects.isEmpty { return }
    for entry in newEntries(in: effects) {
      if let row = entry.call, !isLane { checkChange(to: row, at: now) }
      limits.receive(entry, isLane: isLane, at: now)
      guard let row = entry.call else { continue }
      schedule?.receive(row, at: now)
      order?.receive(row, at: now)
    }
  }

  private func checkChange(to row: QueueCall, at now: Now) {
    let before = limits.rows[row.id] ?? QueueCall()
    let kind = JobChange.Kind(from: before, to: row, at: now)
    if !(change?.receive(row, after: before, by: kind, at: now) ?? (kind == nil)) {
      changeViolation = "a job is retried or purged twice, or without being selected"
    }
  }

  /// A lease that has replaced the entry of its request is placed by its number.
  private func newEntries(in effects: [QueueEffect]) -> [QueueEntry] {
    let written = effects.compactMap {
      if case .append(let entry) = $0 { entry.bytes } else { nil }
    }
    let seen = exchange(&audited, with: written)
    var entries = written.dropFirst(seen.count).compactMap { try? QueueEntry(decoding: $0) }
    var leases = zip(written, seen).filter(!=).compactMap { try? QueueEntry(decoding: $0.0).call }
    // A request that has waited for a page is stored and leased in one call of the engine.
    for (index, entry) in entries.enumerated() where entry.input != nil {
      guard let row = entry.call, row.state == .leased,
        limits.rows[row.id]?.submission != row.submission
      else { continue }
      leases.append(row)
      entries[index].call?.state = .waiting
      entries[index].call?.attempts -= 1
    }
    for lease in leases {
      entries.insert(QueueEntry(call: lease), at: place(of: lease, in: entries))
    }
    return entries
  }

  private func place(of lease: QueueCall, in entries: [QueueEntry]) -> Int {
    let rows = entries.map { $0.call ?? QueueCall() }
    let earlier = rows.lastIndex {
      $0.state == .leased ? $0.lease < lease.lease : $0.state == .waiting && $0.id == lease.id
    }
    // A submission is admitted after the leases that make space for it.
    let next = rows[(earlier.map { $0 + 1 } ?? 0)...].firstIndex {
      [.leased, .waiting, .uploading].contains($0.state) || $0.id == lease.id
    }
    return next ?? rows.count
  }
}
