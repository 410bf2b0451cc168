import Base

/// HTTP/2 frames and HPACK fields as their octets, for peers that do what a library would not.
enum RawFrames {
  static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

  enum Kind {
    static let data: UInt8 = 0
    static let headers: UInt8 = 1
    static let settings: UInt8 = 4
    static let goaway: UInt8 = 7
  }

  static func frame(_ kind: UInt8, _ flags: UInt8, _ stream: UInt8, _ body: [UInt8] = []) -> [UInt8]
  {
    [0, 0, UInt8(body.count), kind, flags, 0, 0, 0, stream] + body
  }

  /// A literal with incremental indexing and a new name (RFC 7541 section 6.2.1).
  static func indexed(_ name: String, _ value: String) -> [UInt8] {
    [0x40, UInt8(name.utf8.count)] + name.utf8 + [UInt8(value.utf8.count)] + value.utf8
  }

  /// Takes whole frames from the front.
  static func take(_ bytes: inout [UInt8]) -> [(
    kind: UInt8, flags: UInt8, stream: Int, body: [UInt8]
  )] {
    var found: [(kind: UInt8, flags: UInt8, stream: Int, body: [UInt8])] = []
    while bytes.count >= 9 {
      let size = 9 + Int(bigEndianBytes: bytes[..<3])
      if bytes.count < size { break }
      found.append((bytes[3], bytes[4], Int(bigEndianBytes: bytes[5..<9]), Array(bytes[9..<size])))
      bytes.removeFirst(size)
    }
    return found
  }
}
