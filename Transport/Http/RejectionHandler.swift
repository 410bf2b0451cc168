public import Base
public import Loop

/// Hears of a peer that the transport itself turned away, for the operator's log. `what`: a `message` or `request` that
/// was too large, or a `connection` that broke its protocol. Called on any loop, as often as peers like.
public typealias RejectionHandler =
  @Sendable (_ what: String, _ peer: PeerAddress, _ why: String, _ at: Instant) -> Void
