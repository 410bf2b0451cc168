internal import BaseCrypto
package import Loop
package import WebSocketWire

/// Writes unfragmented frames straight into a connection's output (RFC 6455 section 5.2).
package struct FrameWriter {
  private let masks: Bool
  /// Unused masking keys. One call of the random generator makes many.
  private var keys: [UInt8] = []

  /// `masks`: this side is a client.
  package init(masks: Bool) { self.masks = masks }

  /// Appends a frame whose `count` bytes of payload `fill` writes.
  package mutating func write(
    _ opcode: FrameOpcode, count: Int, to output: inout OutputBuffer,
    _ fill: (UnsafeMutableRawBufferPointer) -> Void
  ) {
    let lengthEnd: Int = count < 126 ? 2 : count <= 0xffff ? 4 : 10
    let short: UInt8 = count < 126 ? UInt8(count) : count <= 0xffff ? 126 : 127
    let headerBytes: Int = lengthEnd + (masks ? 4 : 0)
    let start: UnsafeMutableRawPointer = output.reserve(headerBytes + count)
    let header: UnsafeMutableRawBufferPointer = .init(start: start, count: headerBytes)
    header[0] = 0x80 | opcode.rawValue
    header[1] = masks ? 0x80 | short : short
    for index in 2..<lengthEnd {
      let shift: Int = 8 * (lengthEnd - 1 - index)
      header[index] = UInt8(truncatingIfNeeded: count >> shift)
    }
    fill(UnsafeMutableRawBufferPointer(start: start + headerBytes, count: count))
    if masks {
      var mask: FrameMask = FrameMask(key: nextKey())
      header.storeBytes(of: mask.key.littleEndian, toByteOffset: lengthEnd, as: UInt32.self)
      mask.apply(to: start + headerBytes, count: count)
    }
    output.advance(headerBytes + count)
  }

  package mutating func write(
    _ opcode: FrameOpcode, _ payload: [UInt8], to output: inout OutputBuffer
  ) {
    write(opcode, count: payload.count, to: &output) { $0.copyBytes(from: payload) }
  }

  /// Appends an envelope whose `count` bytes of fields or data `fill` writes.
  package mutating func write(
    _ envelope: CallEnvelope, count: Int = 0, to output: inout OutputBuffer,
    _ fill: (UnsafeMutableRawBufferPointer) -> Void = { _ in }
  ) {
    let head: Int = envelope.byteCount
    write(.binary, count: head + count, to: &output) { payload in
      for index in 0..<head { payload[index] = envelope[index] }
      fill(UnsafeMutableRawBufferPointer(rebasing: payload[head...]))
    }
  }

  private mutating func nextKey() -> UInt32 {
    if keys.isEmpty { keys = Random.bytes(256) }
    var key: UInt32 = 0
    for _ in 0..<4 { key = key << 8 | UInt32(keys.removeLast()) }
    return key
  }
}
