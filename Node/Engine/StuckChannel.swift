public import Base

/// A channel in which publishers, committers or a reader make no progress.
public struct StuckChannel: Sendable, Equatable {
  /// The gravest first.
  public enum Cause: Sendable, Hashable, Comparable {
    /// The channel's state cannot be read, so every request is refused.
    case damaged
    /// Publishes wait for the disk.
    case disk
    /// Publishes wait for a quorum of replicas.
    case quorum
    /// Members keep committing to an epoch that this commit has taken, so they cannot apply it.
    case commit(epoch: UInt64, sequence: UInt64)
    /// A subscriber has messages to read, and takes none.
    case reader
  }

  /// The wait from which a publish is stuck: longer than a failover, and shorter than the hold time.
  public static let writeTimeout = Interval.seconds(5)
  /// The silence from which a reader is stuck.
  public static let readTimeout = Interval.seconds(60)

  public var name: String
  public var cause: Cause
}

extension NodeEngine {
  /// Returns each stuck channel with its gravest cause, in no order. Visits the sessions and the writes, but no idle channel.
  public func stuckChannels(at now: Now) -> [StuckChannel] {
    var found: [ChannelID: StuckChannel] = [:]
    func add(_ c: Channel, _ cause: StuckChannel.Cause) {
      if let known = found[c.ref.id], known.cause <= cause { return }
      found[c.ref.id] = StuckChannel(name: c.ref.name, cause: cause)
    }
    func isOverdue(_ item: Item?) -> Bool {
      item.map { now.monotonic - $0.arrived >= StuckChannel.writeTimeout } ?? false
    }
    for c in suspects.compactMap({ channels[$0] }) {
      if case .broken = c.phase { add(c, .damaged) }
      if let commit = c.gate.newest, c.contest.blocks(commit, at: now.monotonic) {
        add(c, .commit(epoch: commit.place.epoch, sequence: commit.sequence))
      }
    }
    for c in heldChannels where isOverdue(c.held.first) { add(c, .disk) }
    for c in dirty where isOverdue(c.pending.first) { add(c, .disk) }
    for at in 0..<inFlight.count {
      for part in inFlight[at].parts where isOverdue(part.items.first) { add(part.channel, .disk) }
    }
    for queue in unreleased.values {
      for at in 0..<queue.count {
        if now.monotonic - queue[at].since < StuckChannel.writeTimeout { break }
        add(queue[at].part.channel, .quorum)
      }
    }
    for case let session? in sessions.joined()
    where !session.waiting.isEmpty && now.monotonic - session.quietSince >= StuckChannel.readTimeout
    {
      for s in session.subscriptions where s.state == .credit { add(s.channel, .reader) }
    }
    return Array(found.values)
  }
}
