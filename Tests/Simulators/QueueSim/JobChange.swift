import Activity
import Base
import ChannelMessages
import Queue

/// An operator's retry, purge or dry run, and its audit.
///
/// Jobs come and go during a change. A job that stays selected must be changed once. A job that is selected
/// for a part of the time may be.
final class JobChange {
  enum Kind { case count, retry, purge }

  static let token: UInt64 = 1

  let kind: Kind
  /// Gets the id of each job that is changed.
  var noteChange: ([UInt8], Now) -> Void = { _, _ in }
  /// The queue's answer.
  private(set) var count: Int?
  /// False: the failed jobs are selected.
  private let selectsWaiting: Bool
  /// nil: all tenants.
  private let tenant: String?
  /// The jobs that have been selected throughout, and those that have been at some time.
  private var certain: Set<[UInt8]> = []
  private var possible: Set<[UInt8]> = []
  private var changed: Set<[UInt8]> = []
  /// The selected jobs that were deleted after their retention, which a purge may have done.
  private var expiredCount = 0

  init(_ kind: Kind, selectsWaiting: Bool = false, of tenant: String? = nil) {
    self.kind = kind
    self.selectsWaiting = selectsWaiting
    self.tenant = tenant
  }

  var command: QueueEngine.Change {
    var selection = JobSelection(
      selectsWaiting ? [.waiting] : [.dead, .errored, .refused, .expired, .aborted])
    selection.tenant = tenant
    return switch kind {
    case .count: .count(selection)
    case .retry: .retry(selection)
    case .purge: .purge(selection)
    }
  }

  func begin(with rows: [[UInt8]: QueueCall]) {
    certain = Set(rows.values.filter(selects).map(\.id))
    possible = certain
  }

  /// Returns whether the entry is allowed. `cause`: the change that alone can have written it.
  func receive(_ row: QueueCall, after before: QueueCall, by cause: Kind?, at now: Now) -> Bool {
    if selects(row) { possible.insert(row.id) } else { certain.remove(row.id) }
    guard let cause else {
      if kind == .purge, row.isDeleted, selects(before) {
        expiredCount += 1
        noteChange(row.id, now)
      }
      return true
    }
    noteChange(row.id, now)
    return cause == kind && selects(before) && changed.insert(row.id).inserted
      && (cause == .purge || row.attempts == 0)
  }

  /// Returns a violation.
  func end(count: Int) -> String? {
    self.count = count
    if kind != .count, !certain.isEmpty { return "a \(kind) misses \(certain.count) jobs" }
    let bounds =
      kind == .count ? certain.count...possible.count : changed.count...changed.count + expiredCount
    return bounds.contains(count) ? nil : "a \(kind) of \(bounds) jobs reports \(count)"
  }

  private func selects(_ row: QueueCall) -> Bool {
    (selectsWaiting ? row.state == .waiting && !row.isParked : row.isFailedJob)
      && row.tenant == tenant ?? row.tenant
  }
}

extension JobChange.Kind {
  /// Returns nil if the call can take this step without an operator.
  init?(from before: QueueCall, to row: QueueCall, at now: Now) {
    let isRetained = before.untilUnixMs > now.wall.nanoseconds / 1_000_000
    if before.isFailedJob, row.state == .waiting, row.submission == before.submission {
      self = .retry
    } else if before.isFailedJob, row.isDeleted, isRetained {
      self = .purge
    } else if before.state == .waiting, row.reason.hasPrefix("an operator has purged") {
      self = .purge
    } else {
      return nil
    }
  }
}

extension QueueCall {
  var isFailedJob: Bool { state == .dead || retainsRequest }
  /// At most the repetitions of earlier requests find the call.
  fileprivate var isDeleted: Bool { state == .gone || erased || expired }
}
