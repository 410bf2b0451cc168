import ClusterMessages
import Engine
import NodeCore

// Decisions about the end of a channel's hash chain. Pure.
extension ClusterChainHead {
  init(_ channel: ChannelID, _ row: HeadRow) {
    self.init(
      channelHigh: channel.high, channelLow: channel.low, oldest: row.oldest, last: row.last,
      hashHigh: row.hash.high, hashLow: row.hash.low)
  }

  var channel: ChannelID { ChannelID(high: channelHigh, low: channelLow) }
  var recordHash: RecordHash { RecordHash(high: hashHigh, low: hashLow) }

  /// Whether this chain contains another node's head. nil: this chain ends before that head, or retention has passed the head.
  /// - Parameter next: reads the header of this chain's first record after `other.last`.
  func contains(
    _ other: ClusterChainHead, next: () throws(Fault) -> RecordHeader?
  ) throws(Fault) -> Bool? {
    if last == other.last { return recordHash == other.recordHash }
    guard last > other.last, oldest <= other.last + 1 else { return nil }
    // After a loss a head is ahead of its last record.
    return try (next()?.previous ?? recordHash) == other.recordHash
  }

  /// Whether `rows` are an unbroken chain from the first to the last kept record of a run with the keys `low ..< end`.
  func isCovered(by rows: [Row], low: [UInt8], end: [UInt8]) -> Bool {
    var verifier = ChannelVerifier(channel)
    for finding in rows.flatMap({ verifier.feed($0) }) {
      // A gap with an intact link is a recorded loss.
      guard case .gap = finding else { return false }
    }
    func has(_ first: UInt64) -> Bool {
      let key = RecordKey.key(channel, first)
      return first < oldest || first > last || !key.lexicographicallyPrecedes(end)
        || rows.contains { $0.key == key }
    }
    // A bound that a deletion has moved may name no record.
    let first = RecordKey.parse(low).map { max($0.first, oldest) }
    let final = RecordKey.parse(Array(end.dropLast()))?.first
    return [first, final].compactMap { $0 }.allSatisfy(has)
  }
}
