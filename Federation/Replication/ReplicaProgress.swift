public import Base
import Ring

/// Measures whether one follower's replicas catch up. A replica makes progress only when it gets further than it has been since
/// the follower fell out of sync, so a transfer that starts over and over makes none.
public struct ReplicaProgress: Sendable {
  /// The furthest log index of each replica since the follower fell out of sync; `.max`: it has been in sync.
  private var marks = SlotTable<(epoch: UInt64, index: UInt64)>()
  /// The follower's process. A new one may have a new disk, so the marks start over.
  private var run: UInt64 = 0
  /// The time of the last progress, or at which the follower fell out of sync; nil: all replicas are in sync.
  public private(set) var since: Instant?
  /// Whether `since` is the time of a progress.
  public private(set) var hasProgressed = false

  public init() {}

  /// Takes a sample. `isRefusing`: the follower accepts no requests, so none of its replicas is in sync.
  public mutating func observe(_ sender: ReplicaSender, isRefusing: Bool, at now: Instant) {
    guard isRefusing || sender.inSyncCount < sender.wantedCount else {
      if since != nil { self = ReplicaProgress() }
      return
    }
    var next = SlotTable<(epoch: UInt64, index: UInt64)>()
    var hasAdvanced = false
    for (slot, state) in sender.slots {
      var index = state.isConfirmed ? UInt64.max : 0
      if case .copying(let after, _) = state.phase { index = after }
      if let mark = marks[slot], mark.epoch == state.epoch, run == sender.run || run == 0 {
        hasAdvanced = hasAdvanced || index > mark.index
        index = max(index, mark.index)
      }
      next[slot] = (state.epoch, index)
    }
    marks = next
    run = sender.run
    if hasAdvanced, !isRefusing {
      since = now
      hasProgressed = true
    }
    if since == nil { since = now }
  }
}

extension ReplicaSender {
  /// Counts the replicas that are left alone, as they are newer than the disk here.
  public var newerCount: Int { slots.values.count { $0.phase == .newer } }
}
