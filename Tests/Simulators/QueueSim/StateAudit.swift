import Base
import ChannelMessages

@testable import Queue

/// Computes an engine's counts, indexes and leases anew from its rows, and compares them with those that the engine maintains.
struct StateAudit {
  private let table: CallTable
  private let scheduler: Scheduler
  private let tenant: String
  private let calls: [Call]
  /// The calls that wait for a check in the background, as after their timers.
  private let due: Set<Call>
  /// The newest row of each call in the log, whether the call is paged or not.
  private let rows: [QueueCall]

  init(of engine: QueueEngine, rows: [[UInt8]: QueueCall]) {
    table = engine.table
    scheduler = engine.scheduler
    tenant = engine.name.tenant
    calls = table.calls.all
    due = Set(engine.background.chores.map(\.call))
    self.rows = Array(rows.values)
  }

  static func status(of id: [UInt8], in engine: QueueEngine, at now: Now) -> String {
    engine.table.calls[id].map { engine.status(of: $0, at: now).reason } ?? "the call is paged"
  }

  var violation: String? {
    let wrong = (counts + leases + indexes).first { !$0.isRight }
    return wrong.map { "the rows do not add up to the queue's \($0.name)" }
  }

  private var counts: [(name: String, isRight: Bool)] {
    let states: [QueueCallState] = [.uploading, .waiting, .leased, .done, .failed, .dead, .route]
    let keys = Dictionary(grouping: rows.filter(\.keepsInput), by: \.keyID).mapValues(\.count)
    let openCalls = table.sums.usage.values.reduce(0) { $0 + $1.openCalls }
    return [
      ("counts", states.allSatisfy { state in table.count(state) == count { $0.state == state } }),
      ("paged calls", table.pages.callCount == rows.count - calls.count),
      ("questions", table.sums.askingCount == count(where: \.isParked)),
      ("failed jobs", table.sums.retainedCount == count(where: \.retainsRequest)),
      ("open calls", openCalls == count(where: \.state.isOpen)),
      ("uses of keys", table.sums.keyUses == keys),
    ]
  }

  private var leases: [(name: String, isRight: Bool)] {
    let leased = rows.filter { $0.state == .leased }
    let isIndexed = leased.allSatisfy { table.leases[$0.worker]?[$0.lease]?.row == $0 }
    return [
      ("leases", isIndexed && table.leases.values.joined().count == leased.count),
      ("ordinary leases", table.ordinaryLeases == leased.count(where: \.holdsOrdinarySlot)),
      ("leases of guests", table.guestLeases == leased.count { $0.tenant != tenant }),
      ("suspects", table.suspects.values.joined().count == leased.count { $0.losses > 0 }),
      ("ends of leases", calls.allSatisfy { ($0.holdsUntil != nil) == ($0.row.state == .leased) }),
    ]
  }

  private var indexes: [(name: String, isRight: Bool)] {
    let ready = calls.filter { $0.ticket != nil }
    let dormant = calls.filter { $0.dormancy != nil }
    let isWaiting = (ready + dormant).allSatisfy { $0.row.state == .waiting }
    let isGrouped = calls.allSatisfy { $0.isInGroup == ($0.row.place != 0 && $0.row.state.isOpen) }
    let nested = calls.filter { $0.row.parent != 0 && $0.row.state.isOpen }
    return [
      ("ready calls", isWaiting && scheduler.ready.count == ready.count),
      (
        "dormant calls",
        scheduler.dormant.count == dormant.count && Set(ready).isDisjoint(with: dormant)
      ),
      ("groups", isGrouped),
      ("held groups", calls.allSatisfy { ($0.dormancy == .group) == isHeld($0) }),
      ("nested calls", table.nested == Set(nested)),
      ("dead letters", table.deadLetters == Set(calls.filter { $0.row.state == .dead })),
      ("timers", calls.allSatisfy { $0.timer != nil || due.contains($0) }),
    ]
  }

  private func isHeld(_ call: Call) -> Bool {
    guard call.row.state == .waiting, call.dormancy ?? .group == .group else { return false }
    return scheduler.groups.obstacle(of: call)?.isEarly == true
  }

  private func count(where isMeant: (QueueCall) -> Bool) -> Int { rows.count(where: isMeant) }
}
