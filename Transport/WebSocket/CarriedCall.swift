internal import Http
internal import WebSocketWire

/// The flow control of a call or of a socket, in both directions.
struct FlowWindow {
  /// Bytes that this side may still send.
  var credit: Int
  /// Bytes that this side has consumed, and whose credit it has not returned.
  private var owed: Int = 0

  init(credit: Int) { self.credit = credit }

  /// Adds the peer's credit. The sum saturates, so that no peer can make it overflow.
  mutating func grant(_ count: UInt32) { credit = min(credit, .max - Int(count)) + Int(count) }

  /// Returns the credit to send to the peer, once that is worth an envelope.
  mutating func consume(_ count: Int) -> UInt32? {
    owed += count
    return owed < EnvelopeLimits.creditStepBytes ? nil : UInt32(exchange(&owed, with: 0))
  }
}

/// What a `WebSocketSession` knows of one stream. The two objects hold each other until the stream closes.
final class CarriedCall {
  let stream: HttpStream
  /// 0 until a client's call starts.
  var id: UInt32 = 0
  var window: FlowWindow = FlowWindow(credit: EnvelopeLimits.callWindowBytes)
  /// The encoded header block, until it is written.
  var headers: [UInt8]?
  /// The only header block of a call that the server refuses.
  var refusal: HeaderBlock?
  /// The reset that this side has asked for.
  var reset: StreamError?
  var hasSentEnd: Bool = false
  /// The call is in the session's `ready` list.
  var isScheduled: Bool = false

  init(_ stream: HttpStream) {
    self.stream = stream
    stream.transportState = self
  }
}

extension HttpStream {
  /// Valid while the stream is open on a `WebSocketSession`.
  var carried: CarriedCall { unsafeDowncast(transportState!, to: CarriedCall.self) }
}

extension HeaderBlock {
  var envelopeBody: [UInt8] {
    Array(map { EnvelopeFields.line(name: Array($0), value: Array($1)) }.joined())
  }
}
