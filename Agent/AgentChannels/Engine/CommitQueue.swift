package import AgentBase
import Base

/// Changes of the group that wait for their commit, one commit at a time.
package struct CommitQueue {
  package struct Item {
    package let change: GroupChange
    var isWanted: @Sendable () -> Bool = { true }
    /// Gets the accepted commit, or nil when there was nothing to change. nil: the engine itself needs new keys.
    package let done: (@Sendable (Result<PendingCommit?, AgentError>) -> Void)?
    /// How often a commit that nobody applied had taken its epoch.
    var blocks = 0
    /// How often it has lost its epoch, in any way.
    var losses = 0

    package init(
      change: GroupChange, isWanted: @escaping @Sendable () -> Bool = { true },
      done: (@Sendable (Result<PendingCommit?, AgentError>) -> Void)? = nil,
      blocks: Int = 0, losses: Int = 0
    ) {
      self.change = change
      self.isWanted = isWanted
      self.done = done
      self.blocks = blocks
      self.losses = losses
    }

  }
  /// Blocks after which a change fails. Each one is followed by a repair, which another bad commit may undo.
  static let mostBlocks = 3
  /// Losses after which a removal becomes an `Eviction`.
  static let lossesBeforeEviction = 2
  /// Repairs after which changes and messages have their turn, although more bad commits have come.
  static let mostRepairsInARow = 8

  private var waiting: [Item] = []
  /// The change behind the pending commit; nil also for one of an earlier run.
  private var current: Item?
  /// The relay has refused the pending commit in favour of the one at this sequence; 0: it no longer knows which.
  var winner: UInt64?
  /// The bad commit whose repair is under way.
  var repairing: BadCommits.Commit?
  var repairsInARow = 0
  /// Why the last repair failed. The next one is tried when a change needs it, or another bad commit comes.
  var repairFailure: AgentError?

  package mutating func add(_ item: Item) {
    waiting.removeAll { !$0.isWanted() }
    waiting.append(item)
  }

  mutating func takeNext() -> Item? {
    waiting.removeAll { !$0.isWanted() }
    return waiting.isEmpty ? nil : waiting.removeFirst()
  }

  package mutating func begin(_ item: Item) {
    invariant(current == nil, "two commits are pending")
    current = item
  }

  /// The pending commit is settled.
  mutating func takeCurrent() -> Item? {
    defer {
      current = nil
      winner = nil
    }
    return current
  }

  /// The engine's own commits are not repeated: it asks for one again if it still needs it.
  package mutating func retry(_ item: Item) {
    var item = item
    item.losses += 1
    if item.done != nil || item.blocks > 0 { waiting.insert(item, at: 0) }
  }

  /// Fails every caller. A pending commit stays, because the log may have it.
  package mutating func fail(_ error: AgentError) {
    let all = [current].compactMap { $0 } + waiting
    current = nil
    waiting = []
    for item in all { item.done?(.failure(error)) }
  }
}
