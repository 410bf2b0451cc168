public import Base
internal import CSys

/// The layer between a socket and its clear bytes: TLS. A connection without one speaks in the clear.
open class Wire {
  public enum Step: Sendable {
    case done, needsMoreIO
    /// Clear text for a log; never a secret.
    case failed(String)
  }
  public init() {}
  /// The protocol agreed by ALPN, when the handshake is done.
  open var applicationProtocol: String? { nil }
  /// The name that the client has asked for by SNI.
  open var serverName: String? { nil }
  /// The common name of the certificate that the peer has shown and that was verified. nil: none.
  open var peerName: String? { nil }
  /// The node at the other end, proved by its certificate; nil before the handshake is done, and for a peer that shows none.
  open var peerNode: NodeIdentity? { nil }
  /// The reason that the peer gave when a read or write found the layer broken: clear text for a log.
  open var breakage: String? { nil }
  /// Why the layer failed, or `tlsFailed` during the handshake; nil while it works.
  open var failureReason: FaultReason? { nil }
  open func attach(descriptor: Int32, peer: PeerAddress) {}
  /// Goes on with the handshake as far as the socket allows.
  open func handshake() -> Step { .failed("TLS could not start") }
  /// Bytes read, 0 at the end of the stream, `Wire.later`, or `Wire.broken`.
  open func read(into buffer: UnsafeMutableRawBufferPointer) -> Int { Wire.broken }
  /// Whether the last `read` has left nothing in the socket or in this layer, so that later bytes make a new event.
  open var isDrained: Bool { false }
  open func write(_ bytes: UnsafeRawBufferPointer) -> Int { Wire.broken }
  /// Bytes were taken that are not on the socket yet: `write`, with nothing more, goes on with them.
  open var isPending: Bool { false }
  /// True if this end calls another node of its cluster, or has answered a ClientHello on the cluster's port.
  open var isBetweenNodes: Bool { false }
  /// Says goodbye in the protocol's way, if the socket takes it.
  open func shutdown() {}
  /// Takes the latest measurements of a connection to a `peerNode`. `lacksBbr`: the path is long, and the kernel refused BBR.
  open func receiveFlow(_ counts: FlowCounts, lacksBbr: Bool) {}
  /// The connection belongs to this set after its handshake; nil: its peer is verified only once.
  open var watched: WatchedConnections? { nil }
  /// Verifies the peer by the present trust. Returns the reason to close the connection, as clear text for a log.
  open func verifyAgain() -> String? { nil }
  /// This end has shown a certificate that the peer will soon distrust.
  open var isOutdated: Bool { false }

  public static let later = -1
  public static let broken = -2

  /// Writes to a socket: bytes written, `later` or `broken`.
  public static func send(_ bytes: UnsafeRawBufferPointer, to descriptor: Int32) -> Int {
    let n = sys_send(descriptor, bytes.baseAddress, bytes.count)
    if n >= 0 { return n }
    return sys_is_again(n) != 0 ? later : broken
  }
}

/// Speaks a protocol over a connection. One driver at a time; a sniffer replaces itself by the driver of the protocol it found.
open class ConnectionDriver {
  public internal(set) unowned(unsafe) final var connection: Connection!
  public init() {}

  /// The connection stands, the TLS handshake is done.
  open func receiveOpened() {}
  /// Borrowed bytes.
  open func receiveBytes(_ bytes: UnsafeRawBufferPointer) {}
  /// The peer will send nothing more.
  open func receiveEnd() { connection.close() }
  /// Appends the bytes that are ready to `connection.output`, up to about `Limits.connectionQueueBytes`.
  open func fill() {}
  /// A flush is over; `fill` may have been called several times.
  open func receiveFlushed() {}
  /// True when everything is said: closed once the output is empty.
  open var isFinished: Bool { false }
  /// The wire is outdated, so further requests should use a new connection.
  open func receiveOutdated() {}
  /// Exactly once. `reason` is clear text.
  open func receiveClosed(_ reason: String) {}
}
