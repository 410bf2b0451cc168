import Base
import ChannelMessages

/// Checks the order in which one owner starts the jobs of a `BacklogWorld`.
///
/// A group's jobs start in order, and no job before its delay has passed. The caller without groups and delays gets its
/// turns, and its jobs start by age.
final class OrderAudit {
  /// The starts that the two other callers may have in a row: another tenant has every second one.
  private static let longestRound = 3

  private(set) var violation: String?
  /// The numbers of the open jobs, by group.
  private var groups: [UInt64: Set<UInt64>] = [:]
  /// The time of submission of each waiting job of the plain caller, by number.
  private var plainJobs: [UInt64: Int64] = [:]
  private var startsOfOthers = 0
  /// The end of each waiting job's delay.
  private var waiting: [UInt64: Int64] = [:]
  /// False: callers share a line of pages, which gives up their turns.
  private let checksTurns: Bool

  init(_ rows: [[UInt8]: QueueCall], checksTurns: Bool) {
    self.checksTurns = checksTurns
    for row in rows.values { apply(row) }
  }

  func receive(_ row: QueueCall, at now: Now) {
    if row.state == .leased, let earliest = waiting[BacklogJob.number(of: row.id)] {
      if earliest > now.wall.nanoseconds / 1_000_000 { violation = "a delayed job starts early" }
      checkStart(of: row)
    }
    apply(row)
  }

  private func checkStart(of row: QueueCall) {
    let number = BacklogJob.number(of: row.id)
    if let first = groups[row.affinity]?.min(), first != number {
      violation = "job \(number) starts while job \(first) of its group is open"
    }
    guard checksTurns else { return }
    if let own = plainJobs[number], plainJobs.values.contains(where: { $0 < own }) {
      violation = "job \(number) overtakes an older job of its caller"
    }
    startsOfOthers = plainJobs.isEmpty || plainJobs[number] != nil ? 0 : startsOfOthers + 1
    if startsOfOthers > Self.longestRound { violation = "a caller with a backlog loses its turn" }
  }

  private func apply(_ row: QueueCall) {
    guard row.keyed else { return }
    let number = BacklogJob.number(of: row.id)
    let isWaiting = row.state == .waiting
    waiting[number] = isWaiting ? row.notBeforeUnixMs : nil
    if row.share == BacklogCaller.plainShare {
      plainJobs[number] = isWaiting ? row.createdUnixMs : nil
    }
    if row.place != 0, isWaiting || row.state == .leased {
      groups[row.affinity, default: []].insert(number)
    } else {
      groups[row.affinity]?.remove(number)
    }
  }
}
