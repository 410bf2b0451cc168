/// Speaks over a connection. Called on its loop's thread.
open class QuicDriver {
  /// SAFETY: the connection clears this reference in its `deinit`. A weak reference would slow down every retain.
  final var link: Unmanaged<QuicConnection>?

  /// Set before anything is received; kept alive by its endpoint.
  public final var connection: QuicConnection? { link?.takeUnretainedValue() }

  public init() {}

  /// Why the peer is refused; nil accepts it. Nothing else of it has been received.
  open func objection(to certificate: PeerCertificate) -> String? { "nobody is accepted" }
  open func receive(_ events: [QuicEvent]) {}
  /// Called between packets when little is left to send. The driver may open, append to and finish streams, and nothing else.
  open func fill() {}
  /// Called after the packets of a flush have left.
  open func receiveFlushed() {}
  /// This side's address may have changed. The peer finds out with the next packet.
  open func receiveRouteChange() {}
}
