public import Base

/// Messages and bytes that a channel accepted.
public struct ChannelTraffic: Sendable {
  public private(set) var messages = 0
  public private(set) var bytes = 0

  mutating func add(messages: Int, bytes: Int) {
    self.messages &+= messages
    self.bytes &+= bytes
  }
}

extension NodeEngine {
  /// The channels that are in memory, or being loaded.
  public var loadedChannels: [ChannelRef] { loaded.map(\.ref) }

  /// Reports and resets the traffic of the loaded channels at `positions`, and reports their lagging
  /// subscriptions. Returns whether more channels follow.
  public mutating func survey(
    _ positions: Range<Int>, at now: Now,
    busy: (ChannelRef, ChannelTraffic, _ subscribers: Int) -> Void,
    lagging: (ChannelRef, SessionID, _ behind: UInt64, _ stalled: Interval) -> Void
  ) -> Bool {
    for c in loaded[positions.clamped(to: loaded.indices)] {
      if c.traffic.messages > 0 {
        busy(c.ref, c.traffic, c.subscriptions.count)
        c.traffic = ChannelTraffic()
      }
      guard c.live.count < c.subscriptions.count else { continue }
      for s in c.subscriptions where s.state != .live {
        let end = min(c.written.last, s.until) + 1
        let behind = c.ref.archived ? min(end - min(s.next, end), s.left) : UInt64(s.queue.count)
        let stalled = s.state == .credit ? now.monotonic - s.session.quietSince : .seconds(0)
        if behind > 0 { lagging(c.ref, s.session.id, behind, stalled) }
      }
    }
    return positions.upperBound < loaded.count
  }
}
