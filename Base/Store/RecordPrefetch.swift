internal import Base

/// Reads the records that entries of a slot's log name. One scan yields many records of a channel for the price of two or three
/// single reads; each scan of a channel goes twice as far as the one before, so that little is read in vain.
struct RecordPrefetch {
  private struct Channel {
    /// The greatest key that will be asked for.
    var last: [UInt8]
    /// Rows that were read ahead, the least key last.
    var ahead: [Row] = []
    var scanBytes = 4 << 10
  }
  private static let mostScanBytes = 256 << 10
  private static let keyBytes = 24
  private static let channelBytes = 16

  private let store: Store
  private var channels: [ArraySlice<UInt8>: Channel] = [:]

  /// `keys`: the values of the entries, in the order in which their records will be asked for.
  init(_ store: Store, keys: some Sequence<[UInt8]>) {
    self.store = store
    for key in keys where key.count == Self.keyBytes {
      let id = key.prefix(Self.channelBytes)
      if channels[id]?.last.lexicographicallyPrecedes(key) ?? true {
        channels[id] = Channel(last: key)
      }
    }
  }

  /// Returns the record under a key; nil: the record was deleted, or the key is of no record.
  mutating func record(_ key: [UInt8]) throws(Fault) -> [UInt8]? {
    guard key.count == Self.keyBytes else { return nil }
    let id = key.prefix(Self.channelBytes)
    guard let at = channels.index(forKey: id) else { return try store.get(.records, key: key) }
    // A key before the rows at hand is of a deleted record, or of a channel that has begun anew.
    if channels.values[at].ahead.last?.key.lexicographicallyPrecedes(key) ?? true {
      Self.readAhead(from: key, &channels.values[at], store)
    }
    if channels.values[at].ahead.last?.key == key {
      return channels.values[at].ahead.removeLast().value
    }
    return try store.get(.records, key: key)
  }

  /// Ignores damage: the single read of a damaged record reports it.
  private static func readAhead(from key: [UInt8], _ channel: inout Channel, _ store: Store) {
    channel.ahead = []
    guard key.lexicographicallyPrecedes(channel.last) else { return }
    var rows: [Row] = []
    try? store.scan(.records, from: key, to: channel.last + [0], limitBytes: channel.scanBytes) {
      rows.append(Row(key: [UInt8]($0), value: [UInt8]($1)))
      return true
    }
    channel.ahead = rows.reversed()
    channel.scanBytes = min(2 * channel.scanBytes, mostScanBytes)
  }
}
