extension Store {
  /// Larger writes go to the commit thread, so that the loop works while they are copied.
  private static let inlineCommitBytes = 32 << 10

  /// Has the current loop's thread commit after this turn, if the write is small and unsynced. Should the disk block that thread,
  /// the loop continues on another.
  /// - Returns: `isDeferred` for the write's `submit`, which must follow in this turn.
  package func scheduleInlineCommit(of set: WriteSet, synced: Bool, on loop: EventLoop?) -> Bool {
    guard let loop, !synced, set.bytes.count <= Self.inlineCommitBytes else { return false }
    loop.runAfterTurn { [self] in commitInline { loop.replaceBlockedThread() } }
    return true
  }
}
