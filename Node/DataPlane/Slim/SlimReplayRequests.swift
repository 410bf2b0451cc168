import Engine
import NodeCore

/// Recent requests to other nodes for the replay of a group. An owner with nothing to replay does not answer, and neither does a
/// dead one. So a request is repeated after a failover, or when the link to the owner begins anew.
struct SlimReplayRequests {
  /// A channel's owner, how often the link to it has begun anew, and the slot's epoch.
  struct Contact {
    var node: NodeID
    var generation: UInt32
    var epoch: UInt64
    /// As `RingMap.lastElection(of:)`.
    var lastElection: UInt64?

    /// Whether a request to the earlier contact may be lost. After a planned hand-over a repetition would only double messages.
    func replaces(_ earlier: Contact) -> Bool {
      if node == earlier.node, generation != earlier.generation { return true }
      if let lastElection { return lastElection > earlier.epoch }
      return epoch >= earlier.epoch + OwnerChange.cleanElection.epochIncrement
    }
  }

  private struct Request {
    let session: SessionID
    let channel: ChannelRef
    let expiry: Instant
    var contact: Contact
    var isLost: Bool
  }

  private var requests: [Request] = []
  private var revision: UInt64 = 0

  var isEmpty: Bool { requests.isEmpty }

  mutating func add(
    _ session: SessionID, _ channel: ChannelRef, to contact: Contact, at now: Instant
  ) {
    guard requests.count < NodeLimits.replayRequests else { return }
    let expiry = now + NodeLimits.replayRequestLife
    requests.append(
      Request(
        session: session, channel: channel, expiry: expiry, contact: contact,
        isLost: contact.node == .none))
  }

  /// Looks at each map once: between two timed looks, three hand-overs without a record would pass for a failover.
  mutating func receiveMap(revision next: UInt64, _ contact: (ChannelRef) -> Contact) {
    if next == revision { return }
    revision = next
    markLost(contact)
  }

  /// Returns the requests to repeat, and forgets the expired ones.
  mutating func takeDue(at now: Instant, _ contact: (ChannelRef) -> Contact) -> [(
    SessionID, ChannelRef
  )] {
    markLost(contact)
    var due: [(SessionID, ChannelRef)] = []
    for at in requests.indices where requests[at].isLost && requests[at].contact.node != .none {
      requests[at].isLost = false
      due.append((requests[at].session, requests[at].channel))
    }
    requests.removeAll { now >= $0.expiry }
    return due
  }

  private mutating func markLost(_ contact: (ChannelRef) -> Contact) {
    for at in requests.indices {
      let present = contact(requests[at].channel)
      if present.replaces(requests[at].contact) { requests[at].isLost = true }
      requests[at].contact = present
    }
  }
}
