import SlotStore

/// Since when this node has something that a backup would keep: a row of the directory, written when the first message or
/// tenant is found.
package final class DataAge: Sendable {
  static let key = Array("data-since".utf8)
  private let found = Guarded(Instant.zero)

  /// Wall clock; `zero`: there is nothing yet. From any thread.
  package var since: Instant { found.value }

  /// Now and then, on loop 0; costs nothing once something was found.
  package func look(in store: Store) {
    guard since == .zero else { return }
    store.read { [self] store in
      // A store that cannot be read now is looked at again.
      guard since == .zero, let isUnused = try? ClusterRows(store: store).isUnused(), !isUnused
      else { return }
      if let row = try? store.get(.meta, key: DataAge.key), row.count == 8 {
        found.value = Instant(nanoseconds: Int64(clamping: UInt64(bigEndianBytes: row)))
        return
      }
      let now = Timestamp.now()
      found.value = now
      store.submit(
        WriteSet(meta: DataAge.key, value: bigEndianBytes(UInt64(clamping: now.nanoseconds))),
        synced: false
      ) { _ in }
    }
  }
}
