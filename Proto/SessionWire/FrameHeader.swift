import Base
import ChannelMessages
import Codec

/// The fields of a `SessionFrame` around its data, which is neither copied nor decoded here.
struct FrameHeader {
  var kind: SessionFrameKind = .unspecified
  var attachment: UInt64 = 0
  var transfer: UInt64 = 0

  /// Returns the header of an encoded frame, and the place of its data.
  static func read(_ frame: UnsafeRawBufferPointer) throws(WireError) -> (FrameHeader, Range<Int>) {
    var header = FrameHeader()
    var data: Range<Int> = 0..<0
    var reader = unsafe WireReader(frame)
    while case let tag = try reader.nextTag(), tag != 0 {
      switch tag {
      case 1 << 3: header.kind = SessionFrameKind(rawValue: try reader.int32())
      case 2 << 3: header.attachment = try reader.uint64()
      case 3 << 3 | 2: data = try reader.delimited()
      case 4 << 3: header.transfer = try reader.uint64()
      default: try reader.skip(tag)
      }
    }
    return (header, data)
  }

  /// Returns the frame with its gRPC prefix, in one allocation. `writeData` writes `count` bytes.
  @inline(__always) func framed(count: Int, _ writeData: (inout WireWriter) -> Void) -> Bytes {
    var size: Int = 4 + WireSize.uint64(attachment) + WireSize.delimited(count)
    if transfer != 0 { size += 1 + WireSize.uint64(transfer) }
    return unsafe Bytes(count: GrpcFrame.prefixBytes + size) { buffer in
      unsafe GrpcFrame.writePrefix(size, to: buffer)
      var writer = unsafe WireWriter(
        UnsafeMutableRawBufferPointer(rebasing: buffer[GrpcFrame.prefixBytes...]))
      writer.byte(1 << 3)
      writer.int32(kind.rawValue)
      writer.byte(2 << 3)
      writer.uint64(attachment)
      writer.byte(3 << 3 | 2)
      writer.length(count)
      writeData(&writer)
      if transfer != 0 {
        writer.byte(4 << 3)
        writer.uint64(transfer)
      }
      invariant(writer.position == size, "a session frame is smaller than its computed size")
    }
  }
}
