import Base
import Engine

/// Recent requests to other nodes for the replay of a group. An owner with nothing to replay does not answer, and neither does a
/// dead one. So a request is repeated when the channel gets another owner, or the link to its owner begins anew.
struct SlimReplayRequests {
  /// An owner, and how often its link has begun anew.
  struct Contact: Equatable {
    var node: NodeID
    var generation: UInt32
  }

  private struct Request {
    let session: SessionID
    let channel: ChannelRef
    let expiry: Instant
    var contact: Contact
  }

  private var requests: [Request] = []

  var isEmpty: Bool { requests.isEmpty }

  mutating func add(
    _ session: SessionID, _ channel: ChannelRef, to contact: Contact, at now: Instant
  ) {
    guard requests.count < NodeLimits.replayRequests else { return }
    let expiry = now + NodeLimits.replayRequestLife
    requests.append(Request(session: session, channel: channel, expiry: expiry, contact: contact))
  }

  /// Returns the requests to repeat, and forgets the expired ones.
  mutating func takeDue(at now: Instant, _ contact: (ChannelRef) -> Contact) -> [(
    SessionID, ChannelRef
  )] {
    var due: [(SessionID, ChannelRef)] = []
    for at in requests.indices {
      let present = contact(requests[at].channel)
      if present == requests[at].contact { continue }
      requests[at].contact = present
      due.append((requests[at].session, requests[at].channel))
    }
    requests.removeAll { now >= $0.expiry }
    return due
  }
}
