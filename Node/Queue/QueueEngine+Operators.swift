public import Base
public import ChannelMessages

extension QueueEngine {
  public enum Change: Sendable {
    /// Dead letters wait again, with all their attempts.
    case retry
    /// Dead letters are deleted.
    case purgeDead
    /// Calls that no worker has fail.
    case purgeWaiting
  }

  /// Changes all the calls that it applies to, or the one with `id`. Answered by `changed`.
  public mutating func change(_ change: Change, id: [UInt8], token: UInt64, at now: Now) {
    let among =
      !id.isEmpty
      ? table.calls[id].map { [$0] } ?? []
      : change == .purgeWaiting ? table.calls.values.sorted() : table.deadLetters.sorted()
    let calls = among.filter { $0.row.state == (change == .purgeWaiting ? .waiting : .dead) }
    for call in calls {
      endReaders(of: call)
      switch change {
      case .purgeDead: remove(call, at: now)
      case .purgeWaiting: fail(call, "cancelled", "an operator has purged the call", at: now)
      case .retry:
        var row = call.row
        row.state = .waiting
        row.uncounted = row.starts
        row.attempts = 0
        // Its caller has had its answer, and its group has gone on.
        row.caller = 0
        row.parent = 0
        if row.place != 0 { row.place = scheduler.groups.nextPlace() }
        row.code = ""
        row.reason = "an operator has retried the dead letter"
        row.dropPartialResult()
        row.progress = []
        row.untilUnixMs = call.time(now) + Limits.queueRetrySeconds * 1_000
        write(row, at: now)
        history.noteRevival(of: call, at: now)
      }
    }
    emit(.changed(token: token, count: calls.count))
  }

  public mutating func facts(at now: Now) -> QueueFacts {
    let workers = scheduler.workers.healthy(at: now.monotonic)
    return QueueFacts(
      workers: workers.count, slots: workers.reduce(0) { $0 + $1.slots + $1.busyElsewhere },
      waiting: table.count(.waiting) + table.count(.uploading), running: table.count(.leased),
      finished: table.count(.done) + table.count(.failed), dead: table.count(.dead),
      bytes: table.log.bytes,
      oldestWaitingMilliseconds: scheduler.ready.oldest().map {
        max($0.time(now) - $0.row.createdUnixMs, 0)
      } ?? 0,
      totals: totals)
  }

  /// The oldest dead letters.
  public func deadLetters(atMost count: Int) -> [QueueCall] {
    table.deadLetters.sorted().prefix(count).map(\.row)
  }
}
