internal import Base
internal import Http
public import Quic

/// The one WebTransport session of an HTTP/3 connection (draft-ietf-webtrans-http3-02, which browsers and go-libp2p speak).
/// Turns the connection's events into those of the session: `ready` once it is established, then events of its
/// bidirectional streams without their headers. Datagrams and unidirectional streams are dropped. Later drafts require
/// QUIC's RESET_STREAM_AT, which ngtcp2 0.12 lacks, so a peer that speaks only those cannot connect.
public final class WebTransportSession {
  public enum Role {
    case client(authority: String, path: String)
    /// `status` answers the path and query of a CONNECT request; 200 establishes the session.
    case server(status: (String) -> Int)
  }

  private enum Stream {
    /// A stream of the peer whose first bytes have not yet said what it is.
    case unknown([UInt8])
    case request(MessageReader)
    case data
  }

  /// WebTransport's application error 0 as an error code of HTTP/3.
  public static let resetCode: UInt64 = 0x52e4_a40f_a8db
  private static let bufferedStreamRejected: UInt64 = 0x3994_bd84
  /// Begins a stream of a session, before the session's id.
  private static let streamSignal: UInt64 = 0x41
  /// SETTINGS_ENABLE_CONNECT_PROTOCOL (RFC 9220), SETTINGS_H3_DATAGRAM (RFC 9297), SETTINGS_ENABLE_WEBTRANSPORT.
  private static let requiredSettings: [UInt64] = [0x08, 0x33, 0x2b60_3742]

  private unowned let connection: QuicConnection
  private let role: Role
  private let isServer: Bool
  private var controls: ControlStreams
  private var controlID: Int64?
  /// Bidirectional streams that are read. Bytes of all others are dropped.
  private var streams: [Int64: Stream] = [:]
  /// The stream of the CONNECT request, which is also the session's id.
  private var sessionID: Int64?
  private var isEstablished = false
  private var isClosed = false

  /// The connection's driver owns the session, and passes it all events.
  public init(on connection: QuicConnection, _ role: Role) {
    self.connection = connection
    self.role = role
    isServer = if case .server = role { true } else { false }
    controls = ControlStreams(isServer: isServer)
  }

  /// Opens a stream of the established session. The connection writes to it, finishes it and resets it.
  public func openStream() throws(QuicFault) -> Int64 {
    guard isEstablished, let sessionID else { throw QuicFault("the session is not established") }
    let id = try connection.openStream()
    streams[id] = .data
    send(varint(Self.streamSignal) + varint(UInt64(sessionID)), on: id)
    return id
  }

  /// Closes the connection of a peer that breaks HTTP/3, refuses the session or ends it; `closed` follows with the reason.
  public func receive(_ events: [QuicEvent]) -> [QuicEvent] {
    var output: [QuicEvent] = []
    for event in events {
      if case .closed = event { return output + [event] }
      if isClosed { continue }
      do throws(Http3Fault) {
        try receive(event, &output)
      } catch {
        close("the peer breaks HTTP/3: \(error)", error)
      }
    }
    return output
  }

  private func receive(_ event: QuicEvent, _ output: inout [QuicEvent]) throws(Http3Fault) {
    switch event {
    case .ready:
      guard let id = try? connection.openStream(oneWay: true) else { throw .streamCreationError }
      controlID = id
      send(ControlStreams.opening(enabling: Self.requiredSettings), on: id)
    case .opened(let id): if !isOneWay(id) { streams[id] = .unknown([]) }
    case .bytes(let id, let bytes): try receive(bytes, on: id, &output)
    case .writable(let id): if case .data = streams[id] { output.append(event) }
    case .ended(let id), .reset(let id, _), .stopped(let id), .over(let id):
      if id == controlID || controls.isCritical(id) { throw .closedCriticalStream }
      if id == sessionID { return close("closed by the peer") }
      switch streams[id] {
      case .data: output.append(event)
      case .unknown, .request: reject(id, Http3Fault.requestIncomplete.rawValue)
      case nil: break
      }
      if case .over = event { streams[id] = nil }
    case .closed: break
    }
  }

  private func receive(_ bytes: [UInt8], on id: Int64, _ output: inout [QuicEvent])
    throws(Http3Fault)
  {
    if case .data = streams[id] { return output.append(.bytes(id, bytes)) }
    if case .unknown(let head) = streams[id] {
      return try classify(id, head + bytes, &output)
    }
    connection.consume(bytes.count, of: id)
    if isOneWay(id) {
      let hadSettings = controls.hasSettings
      try bytes.withUnsafeBufferPointer { buffer throws(Http3Fault) in
        try controls.receive(UnsafeRawBufferPointer(buffer), on: id)
      }
      if controls.hasSettings, !hadSettings { try receiveSettings(&output) }
    } else {
      try readMessage(bytes, on: id, &output)
    }
  }

  /// Tells a stream of the session from a request by its first bytes.
  private func classify(_ id: Int64, _ bytes: [UInt8], _ output: inout [QuicEvent])
    throws(Http3Fault)
  {
    let (signal, session, restCount) = bytes.withUnsafeBytes { buffer in
      var input = buffer
      var reader = VarintReader()
      return (reader.next(&input), reader.next(&input), input.count)
    }
    if let signal, signal != Self.streamSignal {
      guard isServer else { throw .streamCreationError }
      streams[id] = .request(MessageReader(isRequest: true, allowsExtendedConnect: true))
      return try receive(bytes, on: id, &output)
    }
    streams[id] = .unknown(bytes)
    guard let session else { return }
    guard isEstablished, Int64(session) == sessionID else {
      return reject(id, Self.bufferedStreamRejected)
    }
    connection.consume(bytes.count - restCount, of: id)
    streams[id] = .data
    output.append(.opened(id))
    if restCount > 0 { output.append(.bytes(id, Array(bytes.suffix(restCount)))) }
  }

  // MARK: the CONNECT request

  private func receiveSettings(_ output: inout [QuicEvent]) throws(Http3Fault) {
    guard case .client(let authority, let path) = role else { return accept(&output) }
    guard Self.requiredSettings.allSatisfy({ controls.settings[$0] == 1 }) else {
      return close("the server does not offer WebTransport")
    }
    guard let id = try? connection.openStream() else { throw .streamCreationError }
    sessionID = id
    streams[id] = .request(MessageReader(isRequest: false))
    send(
      [
        (":method", "CONNECT"), (":protocol", "webtransport"), (":scheme", "https"),
        (":authority", authority), (":path", path), ("sec-webtransport-http3-draft02", "1"),
      ], on: id)
  }

  /// Reads headers. Capsules are skipped: the only one that counts closes the session, and the stream's end follows it.
  private func readMessage(_ bytes: [UInt8], on id: Int64, _ output: inout [QuicEvent])
    throws(Http3Fault)
  {
    guard case .request(var reader) = streams[id] else { return }
    // One request is read at a time, which bounds the buffered headers of a peer that has proved nothing.
    if id != sessionID, sessionID != nil || hasRequest(besides: id) {
      return reject(id, Http3Fault.requestRejected.rawValue)
    }
    let hadHeaders = reader.hasHeaders
    var headers: FieldSection?
    try bytes.withUnsafeBufferPointer { buffer throws(Http3Fault) in
      var input = UnsafeRawBufferPointer(buffer)
      while let part = try reader.next(&input) {
        if case .fields(let section) = part, headers == nil { headers = section }
      }
    }
    streams[id] = .request(reader)
    guard !hadHeaders, let headers else { return }
    if isServer { return receiveRequest(headers, on: id, &output) }
    let status = headers.fields[":status"] ?? "none"
    guard status.hasPrefix("2") else {
      return close("the server refuses the WebTransport session with status \(status)")
    }
    isEstablished = true
    output.append(.ready)
  }

  private func hasRequest(besides id: Int64) -> Bool {
    streams.contains { if case .request = $0.value { $0.key != id } else { false } }
  }

  private func receiveRequest(_ headers: FieldSection, on id: Int64, _ output: inout [QuicEvent]) {
    guard case .server(let answer) = role else { return }
    let fields = headers.fields
    let isSession = fields[":method"] == "CONNECT" && fields[":protocol"] == "webtransport"
    let status = headers.isTooLarge ? 431 : isSession ? answer(fields[":path"] ?? "") : 404
    if status == 200 {
      sessionID = id
      return accept(&output)
    }
    streams[id] = nil
    send([(":status", "\(status)")], on: id)
    connection.finish(id)
    connection.stopReading(id, code: Http3Fault.noError.rawValue)
  }

  /// Answers the request once both it and the client's SETTINGS have arrived, in either order.
  private func accept(_ output: inout [QuicEvent]) {
    guard let sessionID, controls.hasSettings else { return }
    send([(":status", "200"), ("sec-webtransport-http3-draft", "draft02")], on: sessionID)
    isEstablished = true
    output.append(.ready)
  }

  // MARK: output

  /// RFC 9000 section 2.1.
  private func isOneWay(_ id: Int64) -> Bool { id & 2 != 0 }

  private func send(_ fields: [(String, String)], on id: Int64) {
    send(FrameType.headers.frame(Qpack.encode(HeaderBlock(fields))), on: id)
  }

  private func send(_ bytes: [UInt8], on id: Int64) {
    bytes.withUnsafeBytes { connection.append($0, to: id) }
  }

  private func reject(_ id: Int64, _ code: UInt64) {
    if case .unknown(let head) = streams.removeValue(forKey: id) {
      connection.consume(head.count, of: id)
    }
    connection.reset(id, code: code)
  }

  private func close(_ reason: String, _ fault: Http3Fault = .noError) {
    isClosed = true
    connection.close(reason, code: fault.rawValue)
  }
}

extension QuicProfile {
  /// The defaults, with what HTTP/3 and WebTransport require of QUIC.
  public static var webTransport: QuicProfile {
    var profile = QuicProfile(protocols: ["h3"])
    profile.oneWayStreams = Limits.http3OneWayStreams
    profile.offersDatagrams = true
    profile.closeCode = Http3Fault.noError.rawValue
    return profile
  }
}
