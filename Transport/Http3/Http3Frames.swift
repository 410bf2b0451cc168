/// Frame types of RFC 9114 section 7.2.
enum FrameType: UInt64 {
  case data = 0
  case headers = 1
  case cancelPush = 3
  case settings, pushPromise
  case goaway = 7
  case maxPushID = 13
  /// HTTP/2's frames, which are errors here.
  case priority = 2
  case ping = 6
  case windowUpdate = 8
  case continuation

  func frame(_ payload: [UInt8]) -> [UInt8] {
    varint(rawValue) + varint(UInt64(payload.count)) + payload
  }
}

/// Encodes a variable-length integer (RFC 9000 section 16), which is below 2^62.
func varint(_ value: UInt64) -> [UInt8] {
  let exponent = [6, 14, 30].firstIndex { value >> $0 == 0 } ?? 3
  var bytes = withUnsafeBytes(of: value.bigEndian) { Array($0.suffix(1 << exponent)) }
  bytes[0] |= UInt8(exponent << 6)
  return bytes
}

/// Reads variable-length integers from bytes that arrive in pieces.
struct VarintReader {
  private var value: UInt64 = 0
  private var missing = 0

  var isIdle: Bool { missing == 0 }

  /// Returns nil when the input ends first.
  mutating func next(_ input: inout UnsafeRawBufferPointer) -> UInt64? {
    while let byte = input.first {
      input = UnsafeRawBufferPointer(rebasing: input[1...])
      if missing == 0 {
        missing = 1 << Int(byte >> 6)
        value = UInt64(byte & 0x3F)
      } else {
        value = value << 8 | UInt64(byte)
      }
      missing -= 1
      if missing == 0 { return value }
    }
    return nil
  }
}

/// Splits a stream into frames (RFC 9114 section 7.1) without buffering their payloads.
struct FrameReader {
  /// A part of a frame's payload, borrowed from the input. It may be empty.
  struct Piece {
    /// nil: an unknown type, which receivers skip.
    var type: FrameType?
    var frameBytes: Int
    var bytes: UnsafeRawBufferPointer
    var isLast: Bool
  }

  private var number = VarintReader()
  private var type: UInt64?
  private var length: Int?
  private var taken = 0

  var isBetweenFrames: Bool { type == nil && number.isIdle }

  /// Returns nil once the input is used up.
  mutating func next(_ input: inout UnsafeRawBufferPointer) -> Piece? {
    if input.isEmpty { return nil }
    if type == nil { type = number.next(&input) }
    if length == nil { length = number.next(&input).map { Int($0) } }
    guard let type, let length else { return nil }
    let count = min(length - taken, input.count)
    taken += count
    let piece = Piece(
      type: FrameType(rawValue: type), frameBytes: length,
      bytes: UnsafeRawBufferPointer(rebasing: input[..<count]), isLast: taken == length)
    input = UnsafeRawBufferPointer(rebasing: input[count...])
    if piece.isLast { self = FrameReader() }
    return piece
  }
}
