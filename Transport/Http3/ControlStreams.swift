internal import Base

/// Reads the peer's unidirectional streams (RFC 9114 section 6.2).
struct ControlStreams {
  private enum Kind: UInt64 { case control, push, encoder, decoder }

  private struct Incoming {
    var number = VarintReader()
    var type: UInt64?
    var kind: Kind? { type.flatMap { Kind(rawValue: $0) } }
  }

  /// The start of this side's control stream. SETTINGS_MAX_FIELD_SECTION_SIZE is the only setting; QPACK's table stays at 0.
  static let opening = opening(enabling: [])

  /// The same with further settings, each of value 1.
  static func opening(enabling settings: [UInt64]) -> [UInt8] {
    let size: [UInt8] = [6] + varint(UInt64(Limits.headerListBytes))
    return varint(Kind.control.rawValue)
      + FrameType.settings.frame(size + settings.flatMap { varint($0) + [1] })
  }

  private let isServer: Bool
  private var streams: [Int64: Incoming] = [:]
  private var frames = FrameReader()
  private var payload: [UInt8] = []
  private(set) var hasSettings = false
  /// The peer's settings by identifier.
  private(set) var settings: [UInt64: UInt64] = [:]
  /// The id in the peer's last GOAWAY.
  private(set) var goaway: UInt64?

  init(isServer: Bool) { self.isServer = isServer }

  /// True for a stream that the peer must never close.
  func isCritical(_ id: Int64) -> Bool { streams[id]?.kind != nil }

  mutating func receive(_ bytes: UnsafeRawBufferPointer, on id: Int64) throws(Http3Fault) {
    var input = bytes
    var stream = streams[id] ?? Incoming()
    if stream.type == nil {
      stream.type = stream.number.next(&input)
      if let kind = stream.kind, streams.values.contains(where: { $0.kind == kind }) {
        throw .streamCreationError
      }
      streams[id] = stream
    }
    switch stream.kind {
    case .control: while let piece = frames.next(&input) { try receive(piece) }
    case .push: throw isServer ? .streamCreationError : .idError
    // The only valid instruction sets the table's capacity to 0.
    case .encoder: if input.contains(where: { $0 != 0x20 }) { throw .encoderStreamError }
    case .decoder, nil: break
    }
  }

  private mutating func receive(_ piece: FrameReader.Piece) throws(Http3Fault) {
    if !hasSettings, piece.type != .settings { throw .missingSettings }
    switch piece.type {
    case nil: break
    case .maxPushID where isServer: break
    case .cancelPush: throw .idError
    case .settings where !hasSettings:
      guard let numbers = try collect(piece) else { return }
      guard numbers.count.isMultiple(of: 2) else { throw .frameError }
      // HTTP/2's settings are errors, and so is a repeated one.
      for at in stride(from: 0, to: numbers.count, by: 2) {
        guard ![0, 2, 3, 4, 5].contains(numbers[at]),
          settings.updateValue(numbers[at + 1], forKey: numbers[at]) == nil
        else { throw .settingsError }
      }
      hasSettings = true
    case .goaway:
      guard let numbers = try collect(piece) else { return }
      guard numbers.count == 1 else { throw .frameError }
      guard numbers[0] <= goaway ?? .max, isServer || numbers[0].isMultiple(of: 4) else {
        throw .idError
      }
      goaway = numbers[0]
    default: throw .frameUnexpected
    }
  }

  /// Returns a frame's payload as integers once the frame is complete.
  private mutating func collect(_ piece: FrameReader.Piece) throws(Http3Fault) -> [UInt64]? {
    if piece.frameBytes > Limits.http3ControlBytes { throw .excessiveLoad }
    payload += piece.bytes
    guard piece.isLast else { return nil }
    var reader = VarintReader()
    var numbers: [UInt64] = []
    payload.withUnsafeBytes {
      var input = $0
      while let number = reader.next(&input) { numbers.append(number) }
    }
    payload = []
    if !reader.isIdle { throw .frameError }
    return numbers
  }
}
