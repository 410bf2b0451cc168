internal import Base
internal import Http

/// Reads one request or response from its stream, and checks the order of frames and the fields (RFC 9114 section 4).
struct MessageReader {
  enum Part {
    /// The headers, or later the trailers.
    case fields(FieldSection)
    /// Borrowed from the input, never empty.
    case data(UnsafeRawBufferPointer)
  }

  private enum Stage { case headers, body, done }

  private static let forbidden: Set<String> = [
    "connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade",
  ]

  private let isRequest: Bool
  private let allowsExtendedConnect: Bool
  private var frames = FrameReader()
  private var stage = Stage.headers
  private var section: [UInt8] = []
  /// Bytes that a request's `content-length` still promises.
  private var expected: Int?

  /// `allowsExtendedConnect`: a CONNECT request may have `:protocol` (RFC 9220).
  init(isRequest: Bool, allowsExtendedConnect: Bool = false) {
    self.isRequest = isRequest
    self.allowsExtendedConnect = allowsExtendedConnect
  }

  /// Bytes of an incomplete HEADERS frame.
  var bufferedBytes: Int { section.count }
  var hasHeaders: Bool { stage != .headers }

  /// Returns nil once the input is used up.
  mutating func next(_ input: inout UnsafeRawBufferPointer) throws(Http3Fault) -> Part? {
    while let piece = frames.next(&input) {
      switch piece.type {
      case nil: continue
      case .data where stage == .body:
        expected? -= piece.bytes.count
        if expected ?? 0 < 0 { throw .messageError }
        if !piece.bytes.isEmpty { return .data(piece.bytes) }
      case .headers where stage != .done:
        if let fields = try collect(piece) { return .fields(fields) }
      default: throw .frameUnexpected
      }
    }
    return nil
  }

  /// Checks that the stream may end here.
  func checkEnd() throws(Http3Fault) {
    if !frames.isBetweenFrames { throw .frameError }
    if stage == .headers { throw isRequest ? .requestIncomplete : .messageError }
    if expected ?? 0 > 0 { throw .messageError }
  }

  private mutating func collect(_ piece: FrameReader.Piece) throws(Http3Fault) -> FieldSection? {
    let fits = piece.frameBytes <= Limits.http3SectionBytes
    if fits { section += piece.bytes }
    guard piece.isLast else { return nil }
    let decoded = fits ? try Qpack.decode(section) : FieldSection(isTooLarge: true)
    section = []
    if !decoded.isTooLarge { try check(decoded.fields) }
    // An informational response is not the response.
    if !isRequest, decoded.fields[":status"]?.first == "1" { return nil }
    stage = stage == .headers ? .body : .done
    return decoded
  }

  private mutating func check(_ fields: HeaderFields) throws(Http3Fault) {
    let opensRequest = isRequest && stage == .headers
    var missing: [String] = []
    if stage == .headers {
      missing = isRequest ? [":method", ":scheme", ":path", ":authority"] : [":status"]
    }
    if opensRequest, allowsExtendedConnect, fields[":method"] == "CONNECT" {
      missing.append(":protocol")
    }
    var sawRegular = false
    for (name, value) in fields.list {
      if name.hasPrefix(":") {
        guard !sawRegular, !value.isEmpty, !value.utf8.contains(where: { $0 <= 0x20 }),
          name != ":path" || value.hasPrefix("/") || value == "*",
          let place = missing.firstIndex(of: name)
        else { throw .messageError }
        missing.remove(at: place)
        continue
      }
      sawRegular = true
      if Self.forbidden.contains(name) || (name == "te" && value != "trailers") {
        throw .messageError
      }
      if name == "host" { missing.removeAll { $0 == ":authority" } }
      if name == "content-length", opensRequest {
        guard expected == nil, value.first?.isNumber == true, let count = Int(value) else {
          throw .messageError
        }
        expected = count
      }
    }
    if !missing.isEmpty { throw .messageError }
  }
}
