package import NodeCore
package import Queue

/// Adds up the calls that have ended at one shard, until `CallUsageReporter` takes the sums. On the shard's loop.
///
/// A call that ends just as its queue moves may be missing. Handler time covers all attempts since the queue last moved or
/// restarted.
package final class CallTally {
  package struct Key: Hashable, Sendable {
    package var day: UInt32
    package var host: String
    package var skill: String
    package var callerTenant: String
    package var callerAgent: ExactText
  }

  package struct Sum: Sendable {
    package var outcomes: OutcomeCounts = OutcomeCounts()
    package var requestBytes: UInt64 = 0
    package var resultBytes: UInt64 = 0
    package var handlerMicroseconds: UInt64 = 0

    package init() {}

    package static func += (sum: inout Self, more: Self) {
      sum.outcomes += more.outcomes
      sum.requestBytes &+= more.requestBytes
      sum.resultBytes &+= more.resultBytes
      sum.handlerMicroseconds &+= more.handlerMicroseconds
    }
  }

  package typealias Entry = (key: Key, sum: Sum)

  private var entries: [Entry] = []
  private var indexes: [Key: Int] = [:]
  /// The entry of the last call, which saves hashing the names of a busy caller.
  private var latest: Int = 0

  func add(_ call: FinishedCall, of queue: QueueName) {
    let key: Key = Key(
      day: UsageRow.day(call.finishedAt), host: queue.tenant, skill: queue.skill,
      callerTenant: call.tenant, callerAgent: ExactText(call.agent))
    if entries.isEmpty || entries[latest].key != key {
      latest = indexes[key] ?? entries.count
      if latest == entries.count {
        indexes[key] = latest
        entries.append((key, Sum()))
      }
    }
    entries[latest].sum.outcomes[call.outcome] += 1
    entries[latest].sum.requestBytes &+= UInt64(call.requestBytes)
    entries[latest].sum.resultBytes &+= UInt64(call.resultBytes)
    entries[latest].sum.handlerMicroseconds &+= UInt64(clamping: call.ran.nanoseconds / 1_000)
  }

  package func take() -> [Entry] {
    indexes = [:]
    return exchange(&entries, with: [])
  }
}

extension Shard {
  /// `isConfirmed` false: the queue has left this shard before the commit of the call's end, which may or may not follow.
  package func record(_ call: FinishedCall, of queue: QueueName, isConfirmed: Bool) {
    if isConfirmed { callTally.add(call, of: queue) }
    plane.accessLog?.add(
      AccessLog.Entry(call: call, queue: queue, region: ownRegion, isConfirmed: isConfirmed))
  }
}
