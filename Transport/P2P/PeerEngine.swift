public import Base

/// Streams with protocols over one connection to a peer. `PeerConnection` makes them of a pair of byte streams; transports that
/// have streams of their own bring another engine.
public protocol PeerEngine {
  typealias StreamID = Yamux.StreamID

  /// nil until the peer has proved who it is.
  var peer: PeerID? { get }
  var isReady: Bool { get }
  var openStreams: Int { get }
  /// The host's clock, set with each input.
  var now: Instant { get set }
  /// Protocols that the peer may open streams for; a change counts for streams to come.
  var protocols: Set<String> { get set }

  /// Opens a stream for the first of the protocols that the peer has, too. It is used from `opened` on.
  mutating func open(_ protocols: [String]) throws(PeerFault) -> StreamID
  /// Returns how many of the bytes were taken; for the rest, wait for `writable`.
  mutating func write(_ bytes: ArraySlice<UInt8>, to id: StreamID) -> Int
  /// Lets no more than `bytes` of a stream wait for the peer.
  mutating func bound(_ id: StreamID, to bytes: Int)
  mutating func finish(_ id: StreamID)
  mutating func reset(_ id: StreamID)
  mutating func consume(_ count: Int, of id: StreamID)
  /// Called at the host's ping interval.
  mutating func receiveTick(_ events: inout [PeerConnection.Event]) throws(PeerFault)

  // Bytes of the socket; a transport with streams of its own has none.
  var hasOutput: Bool { get }
  mutating func receive(
    _ bytes: ArraySlice<UInt8>, _ events: inout [PeerConnection.Event]
  ) throws(PeerFault)
  mutating func fill(_ out: inout [UInt8], limit: Int, _ events: inout [PeerConnection.Event])
}

extension PeerConnection: PeerEngine {}
