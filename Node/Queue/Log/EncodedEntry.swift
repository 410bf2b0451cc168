public import Base
import Codec

/// A new entry of a queue's log, encoded once in the form that the log's channel takes.
public struct EncodedEntry: Sendable {
  /// The entry behind a gRPC prefix.
  public let frame: Bytes
  /// A power cut may take the entry: its call's caller can submit the call again.
  public let isExpendable: Bool

  init(_ message: borrowing some ProtoMessage, isExpendable: Bool = false) {
    frame = message.framed()
    self.isExpendable = isExpendable
  }

  public var count: Int { frame.count - GrpcFrame.prefixBytes }
  /// A copy of the entry, as a read of the log returns it.
  public var bytes: [UInt8] { frame.array(GrpcFrame.prefixBytes..<frame.count) }
}
