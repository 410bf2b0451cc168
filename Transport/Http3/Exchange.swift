internal import Http

/// A request stream as its session sees it. It outlives its `HttpStream` until the peer has acknowledged all output.
final class Exchange {
  /// The QUIC stream; negative while a client's request waits for one.
  var id: Int64
  /// nil before a request's headers have arrived, and after the stream has heard of its closing.
  var stream: HttpStream?
  var reader: MessageReader
  /// The headers of a client's request that waits.
  var request: HeaderBlock?
  /// Bytes of frame heads and headers that have not been given back to the peer's window.
  var overhead = 0
  /// In the session's list of exchanges with output.
  var isScheduled = false
  var hasSentEnd = false
  /// Set once nothing more is read or written.
  var outcome: StreamError?

  init(id: Int64, isServer: Bool) {
    self.id = id
    reader = MessageReader(isRequest: isServer)
  }
}

extension HttpStream {
  /// The exchange of an open stream of an `Http3Session`.
  var exchange: Exchange { unsafeDowncast(transportState.unsafelyUnwrapped, to: Exchange.self) }
}
