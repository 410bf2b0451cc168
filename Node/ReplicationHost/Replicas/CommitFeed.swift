import NodeCore
import Replication

/// Write sets on their way from the commit thread to the loop that sends copies. Bounded: when that loop is too far behind,
/// everything that waits is dropped, and it hears so.
final class CommitFeed: Sendable {
  struct Batch {
    var entries: [CommittedEntry] = []
    /// The position up to which earlier entries were dropped.
    var droppedThrough: UInt64?
  }
  private struct State {
    var batch = Batch()
    var bytes = 0
    var isWoken = false
    var isUrgent = true
  }
  private let state = Lock(State())
  private let mostBytes: Int
  private let wake: @Sendable () -> Void

  /// `wake` has `next` called soon; from any thread.
  init(mostBytes: Int = Limits.replicationFeedBytes, _ wake: @escaping @Sendable () -> Void) {
    self.mostBytes = mostBytes
    self.wake = wake
  }

  /// False: nobody waits for the writes, so they gather before they cost the loop a wake-up.
  func setUrgent(_ isUrgent: Bool) { state.withLock { $0.isUrgent = isUrgent } }

  func receive(_ entry: CommittedEntry) {
    let wakes = state.withLock { state in
      for set in entry.sets { state.bytes += set.bytes.count }
      if state.bytes > mostBytes {
        state.batch = Batch(droppedThrough: entry.position)
        state.bytes = 0
      } else {
        state.batch.entries.append(entry)
      }
      let isDue = state.isUrgent || state.bytes > Limits.replicaPipelineBytes
      return isDue && !exchange(&state.isWoken, with: true)
    }
    if wakes { wake() }
  }

  func next() -> Batch {
    state.withLock { state in
      defer { state = State(isUrgent: state.isUrgent) }
      return state.batch
    }
  }
}
