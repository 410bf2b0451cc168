public import Base

// The log of a queue leaves memory with its queue.
extension NodeEngine {
  /// Whether the log has no write and no trim under way.
  public func isLogQuiet(_ id: ChannelID) -> Bool {
    channels[id].map { $0.isQuiescent && !$0.retentionBusy } ?? true
  }

  /// Forgets the log, unless it is in use. A broken one stays, so that `check` names it.
  public mutating func forgetLog(_ id: ChannelID) {
    guard let channel = channels[id], case .ready = channel.phase, channel.isIdle else { return }
    // Until a failed write is taken back, the disk may have a head that this channel has not.
    if undo.isEmpty, undoHeads.isEmpty, problem(of: channel) == nil { forget(channel) }
  }
}
