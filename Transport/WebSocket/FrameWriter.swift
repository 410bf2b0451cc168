internal import Base
internal import CLibssl
package import Loop

/// Writes unfragmented frames straight into a connection's output (RFC 6455 section 5.2).
package struct FrameWriter {
  private let masks: Bool
  /// Unused masking keys. One call of the random generator makes many.
  private var keys: [UInt32] = []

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

  private mutating func nextKey() -> UInt32 {
    if keys.isEmpty {
      keys = [UInt32](repeating: 0, count: 64)
      let result: Int32 = keys.withUnsafeMutableBytes {
        RAND_bytes($0.baseAddress, Int32($0.count))
      }
      invariant(result == 1, "the random generator has failed")
    }
    return keys.removeLast()
  }
}
