internal import WebSocketWire

/// The flow control of a call or of a socket, in both directions.
package struct FlowWindow {
  /// Bytes that this side may still send.
  package var credit: Int
  /// Bytes that this side has consumed, and whose credit it has not returned.
  private var owed: Int = 0

  package init(credit: Int) { self.credit = credit }

  /// Adds the peer's credit. The sum saturates, so that no peer can make it overflow.
  package mutating func grant(_ count: UInt32) {
    credit += min(Int(clamping: count), .max - credit)
  }

  /// Returns the credit to send to the peer, once that is worth an envelope.
  package mutating func consume(_ count: Int) -> UInt32? {
    owed += count
    return owed < EnvelopeLimits.creditStepBytes ? nil : UInt32(exchange(&owed, with: 0))
  }
}
