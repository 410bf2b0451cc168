internal import Http
internal import WebSocketWire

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
