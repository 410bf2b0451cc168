import Base
public import ChannelMessages
import Codec

extension Limits {
  /// Bytes of a queue's log between two indexes. A load reads about so much of the log's end in full.
  static let queueIndexStride = 8 << 20
  /// Bytes of summaries at which an index is full, and the next one begins behind it. An index has at most twice as many.
  static let queueIndexBytes = 512 << 10
  /// Bytes up to which an entry is its own summary, so that small calls cost no further encoding.
  static let queueSummaryBytes = 512
}

extension QueueSummary {
  /// Summarises an entry without an index. One that cannot be decoded stays as it is, for the replay to refuse.
  public init(of bytes: [UInt8]) {
    self.init(entry: bytes, entryBytes: UInt32(bytes.count))
    guard bytes.count > Limits.queueSummaryBytes, var decoded = try? QueueEntry(decoding: bytes)
    else { return }
    omittedInput = UInt32((decoded.input ?? decoded.retained)?.data.count ?? 0)
    omittedOutput = UInt32((decoded.output ?? decoded.partial)?.data.count ?? 0)
    decoded.input?.data = []
    decoded.retained?.data = []
    decoded.output?.data = []
    decoded.partial?.data = []
    entry = decoded.encoded()
  }

  /// An upper bound of the bytes that the summary adds to an index.
  var cost: Int { entry.count + 24 }
}
