internal import Base
internal import Http3
internal import P2P
internal import Quic

/// A connection over QUIC, which proves both identities and has streams: here they get their protocols.
final class QuicStreams: PeerEngine {
  /// nil once the connection is over.
  weak var connection: QuicConnection?
  /// Over WebTransport: opens the streams. Used only while there is a `connection`.
  var session: WebTransportSession?
  let transport: PeerTransport
  var peer: PeerID?
  var now = Instant.zero
  var protocols: Set<String>
  private let isDialer: Bool
  private var talks = StreamTalks()

  init(_ protocols: Set<String>, isDialer: Bool, over transport: PeerTransport = .quic) {
    self.transport = transport
    self.protocols = protocols
    self.isDialer = isDialer
  }

  var isReady: Bool { peer != nil && connection?.isOpen == true }
  var openStreams: Int { connection?.openStreams ?? 0 }
  private var resetCode: UInt64 { transport == .quic ? 0 : WebTransportSession.resetCode }

  // MARK: from the host

  func open(_ protocols: [String]) throws(PeerFault) -> StreamID {
    guard let connection, let made = try? session?.openStream() ?? connection.openStream(),
      let id = StreamID(exactly: made)
    else { throw .tooMuch("streams") }
    say(talks.propose(protocols, on: id), on: id)
    return id
  }

  func write(_ bytes: ArraySlice<UInt8>, to id: StreamID) -> Int {
    unsafe bytes.withUnsafeBytes { unsafe connection?.write($0, to: Int64(id)) ?? 0 }
  }

  func bound(_ id: StreamID, to bytes: Int) { connection?.bound(Int64(id), to: bytes) }
  func finish(_ id: StreamID) { connection?.finish(Int64(id)) }
  func consume(_ count: Int, of id: StreamID) { connection?.consume(count, of: Int64(id)) }

  func reset(_ id: StreamID) {
    talks.end(id)
    connection?.reset(Int64(id), code: resetCode)
  }

  /// Gives up streams that have no protocol after all that time. QUIC itself notices a silent peer.
  func receiveTick(_ events: inout [PeerConnection.Event]) {
    for id in talks.receiveTick() { giveUp(id, &events) }
  }

  // The connection sends and receives by itself.
  var hasOutput: Bool { false }
  func receive(_ bytes: ArraySlice<UInt8>, _ events: inout [PeerConnection.Event]) {}
  func fill(_ out: inout [UInt8], limit: Int, _ events: inout [PeerConnection.Event]) {}

  // MARK: from the connection

  func receive(_ event: QuicEvent, _ events: inout [PeerConnection.Event]) {
    switch event {
    case .ready: if let peer { events.append(.ready(peer)) }
    case .opened(let long):
      guard let id = StreamID(exactly: long) else { return }
      say(talks.offer(protocols, on: id), on: id)
    case .bytes(let long, let bytes):
      let id = StreamID(truncatingIfNeeded: long)
      if !talks.contains(id) {
        events.append(.bytes(id, bytes))
      } else {
        agree(on: id, bytes, &events)
      }
    case .ended(let long):
      let id = StreamID(truncatingIfNeeded: long)
      if !talks.contains(id) { events.append(.ended(id)) } else { giveUp(id, &events) }
    case .writable(let long):
      let id = StreamID(truncatingIfNeeded: long)
      if !talks.contains(id) { events.append(.writable(id)) }
    case .reset(let long, _):
      let id = StreamID(truncatingIfNeeded: long)
      if !talks.contains(id) {
        connection?.reset(long, code: resetCode)
        events.append(.reset(id))
      } else {
        giveUp(id, &events)
      }
    case .over(let long): events.append(.over(StreamID(truncatingIfNeeded: long)))
    case .stopped, .closed: break
    }
  }

  private func say(_ bytes: [UInt8], on id: StreamID) {
    // A talk has a bound that is far inside a stream's.
    if !bytes.isEmpty { _ = write(bytes[...], to: id) }
  }

  private func agree(on id: StreamID, _ bytes: [UInt8], _ events: inout [PeerConnection.Event]) {
    let (said, step) = talks.receive(bytes, on: id)
    say(said, on: id)
    guard case .agreed(let name, let rest) = step else {
      // All streams share one window, also that of one that is given up.
      consume(bytes.count, of: id)
      if step == .failed { giveUp(id, &events) }
      return
    }
    consume(bytes.count - rest.count, of: id)
    events.append(.opened(id, name, isOurs: isOurs(id)))
    if !rest.isEmpty { events.append(.bytes(id, Array(rest))) }
  }

  private func giveUp(_ id: StreamID, _ events: inout [PeerConnection.Event]) {
    reset(id)
    if isOurs(id) { events.append(.refused(id)) }
  }

  /// RFC 9000 section 2.1: the lowest bit names the side that opened a stream.
  private func isOurs(_ id: StreamID) -> Bool { (id & 1 == 0) == isDialer }
}
