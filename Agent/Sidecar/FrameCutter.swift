internal import Base

/// Cuts frames out of a stream between daemons: four bytes of length, big-endian, then as many bytes. Memory grows with the
/// bytes that came, not with the length that was said.
struct FrameCutter {
  /// A frame is longer than it may be.
  struct TooLong: Error {
    var length: Int
  }

  private let limit: Int
  private var bytes: [UInt8] = []
  private var head = 0

  init(limit: Int) { self.limit = limit }

  /// Bytes of a frame that is not whole yet.
  var bufferedBytes: Int { bytes.count - head }

  mutating func add(_ more: [UInt8]) {
    if head == bytes.count {
      bytes = more
      head = 0
    } else {
      bytes += more
    }
  }

  /// The next whole frame; nil: more bytes are wanted.
  mutating func next() throws(TooLong) -> [UInt8]? {
    guard bufferedBytes >= 4 else { return nil }
    let length = Int(UInt32(bigEndianBytes: Array(bytes[head..<head + 4])))
    if length > limit { throw TooLong(length: length) }
    guard bufferedBytes >= 4 + length else { return nil }
    let frame = Array(bytes[(head + 4)..<(head + 4 + length)])
    head += 4 + length
    // Cut off now and then, so that many small frames are not moved for each of them.
    if head > bytes.count / 2 {
      bytes.removeFirst(head)
      head = 0
    }
    return frame
  }

  static func frame(_ content: [UInt8]) -> [UInt8] {
    bigEndianBytes(UInt32(content.count)) + content
  }
}
