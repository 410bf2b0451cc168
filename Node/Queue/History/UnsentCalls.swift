import Activity
import Base
import ChannelMessages

/// The calls that wait in their callers, as a skill has no key to seal them to before its first worker.
///
/// A caller's renewals name these calls, and nothing is written to the disk. Another tenant's caller is refused, and leaves
/// no trace.
struct UnsentCalls {
  private var calls: [(record: CallRecord, namedAt: Instant)] = []
  /// When a caller last asked for the skill; nil: none has, or a worker has come since.
  private(set) var askedAt: Instant?

  var isEmpty: Bool { calls.isEmpty }
  var records: [CallRecord] { askedAt == nil ? [] : calls.map(\.record) }

  mutating func receive(_ ids: [[UInt8]], from caller: QueueClient, at now: Instant) {
    askedAt = now
    for id in ids.prefix(HistoryLimits.unsentOfCaller) where id.count == 16 {
      if let at = calls.firstIndex(where: { $0.record.id == id }) {
        calls[at].namedAt = now
      } else if calls.count < HistoryLimits.unsentCalls {
        let row = QueueCall(id: id, tenant: caller.tenant, agent: caller.agent)
        let trace = CallTrace(at: now, readyAt: now, first: [.init(kind: .unsent, time: now)])
        calls.append((CallRecord(row, .unsent, trace), now))
      }
    }
  }

  mutating func noteServed() { askedAt = nil }

  /// Removes a call that has been submitted, and returns since when it has waited.
  mutating func take(_ id: [UInt8]) -> Instant? {
    calls.firstIndex { $0.record.id == id }.map { calls.remove(at: $0).record.trace.startedAt }
  }

  /// Removes the calls that their callers no longer name, and returns those that have failed.
  mutating func expire(at now: Instant) -> [CallRecord] {
    let silent = calls.filter { $0.namedAt + HistoryLimits.unsentSilence <= now }
    guard !silent.isEmpty else { return [] }
    calls = calls.filter { $0.namedAt + HistoryLimits.unsentSilence > now }
    // Once the skill is served, a call may have gone to a lane.
    guard askedAt != nil else { return [] }
    return silent.map {
      var record = $0.record
      record.state = .unserved
      record.trace.finish(at: $0.namedAt)
      return record
    }
  }
}
