internal import Loop

/// RFC 6455 section 5.2.
package enum FrameOpcode: UInt8 {
  case continuation = 0, text, binary
  case close = 8, ping, pong

  var isControl: Bool { rawValue >= 8 }
}

/// Cuts binary messages and control frames out of a byte stream (RFC 6455 section 5). It does no I/O, and holds at most one
/// message and one control frame. It must not be used after it has thrown.
package struct FrameReader: ~Copyable {
  /// The payload is valid until the next call of `next`.
  package typealias Message = (opcode: FrameOpcode, payload: UnsafeRawBufferPointer)

  private struct Frame {
    let opcode: FrameOpcode
    let isFinal: Bool
    var missingBytes: Int
    var mask: FrameMask
  }

  private let expectsMask: Bool
  private let messageBytes: Int
  /// The bytes of an incomplete frame header.
  private var header: [UInt8] = []
  /// The frame whose payload is being read.
  private var frame: Frame?
  /// A message has begun, and the header of its final frame has not come.
  private var isFragmented: Bool = false
  private var data: OutputBuffer = OutputBuffer()
  private var control: OutputBuffer = OutputBuffer()

  /// `expectsMask`: the peer is a client.
  package init(expectsMask: Bool, messageBytes: Int) {
    self.expectsMask = expectsMask
    self.messageBytes = messageBytes
  }

  /// Takes bytes from the front of `input` until a message is whole. Returns nil when `input` is used up.
  package mutating func next(_ input: inout UnsafeRawBufferPointer) throws(WebSocketFault)
    -> Message?
  {
    while !input.isEmpty {
      if frame == nil { frame = try readHeader(&input) }
      guard var current = frame else { break }
      let part: UnsafeRawBufferPointer = .init(rebasing: input.prefix(current.missingBytes))
      input = UnsafeRawBufferPointer(rebasing: input[part.count...])
      current.missingBytes -= part.count
      let whole: UnsafeRawBufferPointer? =
        current.opcode.isControl
        ? Self.collect(part, of: &current, in: &control)
        : Self.collect(part, of: &current, in: &data)
      frame = current.missingBytes > 0 ? current : nil
      if let whole { return (current.opcode.isControl ? current.opcode : .binary, whole) }
    }
    // An idle socket holds no buffer.
    if data.isEmpty { data = OutputBuffer() }
    if control.isEmpty { control = OutputBuffer() }
    return nil
  }

  /// Returns the message if `part` completes it. An unmasked message that comes in one part is not copied.
  private static func collect(
    _ part: UnsafeRawBufferPointer, of frame: inout Frame, in buffer: inout OutputBuffer
  ) -> UnsafeRawBufferPointer? {
    let isLast: Bool = frame.isFinal && frame.missingBytes == 0
    if isLast, buffer.isEmpty, frame.mask.key == 0 { return part }
    if let source = part.baseAddress, !part.isEmpty {
      let target: UnsafeMutableRawPointer = buffer.reserve(part.count)
      target.copyMemory(from: source, byteCount: part.count)
      frame.mask.apply(to: target, count: part.count)
      buffer.advance(part.count)
    }
    guard isLast else { return nil }
    defer { buffer.consume(buffer.count) }
    return buffer.readable
  }

  private mutating func readHeader(_ input: inout UnsafeRawBufferPointer) throws(WebSocketFault)
    -> Frame?
  {
    guard fillHeader(to: 2, from: &input) else { return nil }
    let opcode: FrameOpcode = try checkedOpcode()
    let short: UInt8 = header[1] & 0x7f
    let lengthEnd: Int = short == 127 ? 10 : short == 126 ? 4 : 2
    guard fillHeader(to: lengthEnd + (expectsMask ? 4 : 0), from: &input) else { return nil }
    defer { header.removeAll(keepingCapacity: true) }
    var length: UInt64 = short < 126 ? UInt64(short) : 0
    for byte in header[2..<lengthEnd] { length = length << 8 | UInt64(byte) }
    var mask: FrameMask = FrameMask()
    for byte in header[lengthEnd...].reversed() { mask.key = mask.key << 8 | UInt32(byte) }
    let isFinal: Bool = header[0] & 0x80 != 0
    if opcode.isControl {
      guard isFinal, length <= WebSocketLimits.controlBytes else {
        throw WebSocketFault("a control frame is fragmented or too long")
      }
    } else {
      guard length <= messageBytes - data.count else {
        throw WebSocketFault(
          "a message is over the limit of \(messageBytes) bytes", code: .tooLarge)
      }
      isFragmented = !isFinal
    }
    return Frame(opcode: opcode, isFinal: isFinal, missingBytes: Int(clamping: length), mask: mask)
  }

  private mutating func fillHeader(to count: Int, from input: inout UnsafeRawBufferPointer) -> Bool
  {
    let taken: Int = min(max(count - header.count, 0), input.count)
    header.append(contentsOf: input[..<taken])
    input = UnsafeRawBufferPointer(rebasing: input[taken...])
    return header.count >= count
  }

  private func checkedOpcode() throws(WebSocketFault) -> FrameOpcode {
    guard let opcode = FrameOpcode(rawValue: header[0] & 0x7f) else {
      throw WebSocketFault("a frame has a reserved bit or opcode")
    }
    guard (header[1] & 0x80 != 0) == expectsMask else {
      throw WebSocketFault("a client must mask its frames, and a server must not")
    }
    guard opcode.isControl || (opcode == .continuation) == isFragmented else {
      throw WebSocketFault("the fragments of a message are out of order")
    }
    if opcode == .text { throw WebSocketFault("messages must be binary", code: .unsupportedData) }
    return opcode
  }
}
