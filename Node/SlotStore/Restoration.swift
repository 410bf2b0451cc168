package import Base
package import Store

/// The note that the data directory was restored from a backup: what was done since that was taken
/// is not in it. Table `meta` keeps the last time under `lr`: u8 version, 1, i64 taken, i64 first
/// start (nanoseconds since 1970), u8 what is known of revocations.
///
/// Each queue returns to its state in the backup, so a handler may see the same attempt again. A running call continues if its
/// handler still holds the lease. Otherwise it runs again, or becomes a dead letter if that was its last attempt, or if a
/// worker with a credential remembers having finished it. A dead letter is back even if it was retried or purged. A call past
/// its deadline fails with `timeout`, and an open call without a key is cancelled after 15 s if its caller is gone.
///
/// The SDK submits a later call again unless it has `attempts=1`, belongs to a group, is larger than 1 MiB, or was encrypted to
/// a queue key that the backup lacks. Agents' stored key packages are not handed out after a restore, except the last-resort
/// ones.
///
/// The older a backup is, the further its sequence numbers skip ahead. They exceed 2^53 if it is older than three days in a
/// cluster, or 56 days on a single node.
package struct Restoration: Sendable, Equatable {
  /// How much is known of keys revoked, tenants suspended and deleted, grants withdrawn and signing
  /// keys replaced since.
  package enum Revocations: UInt8, Sendable {
    /// Other nodes are still to be asked.
    case unasked = 0
    /// Other nodes have answered.
    case known = 1
    /// Nobody knows: an operator has to repeat them.
    case missing = 2
  }
  package var taken: Instant
  package var begun: Instant
  package var revocations = Revocations.unasked
  /// False: version 0.1.0 began this restore, and compared no replicas.
  package var isReviewed = true

  package static let key = Array("lr".utf8)
  /// The row has `begun` of the last restore that a later version began.
  package static let reviewedKey = Array("lv".utf8)

  package var value: [UInt8] {
    [1] + bigEndianBytes(taken.nanoseconds) + bigEndianBytes(begun.nanoseconds)
      + [revocations.rawValue]
  }

  package init(taken: Instant, begun: Instant) {
    self.taken = taken
    self.begun = begun
  }

  /// nil: the directory never was a backup.
  package init?(in store: Store) throws(Fault) {
    guard let value = try store.get(.meta, key: Self.key) else { return nil }
    guard value.count == 18, value[0] == 1, let known = Revocations(rawValue: value[17]) else {
      throw Fault(.damaged, "the row that says of when the restored backup was")
    }
    taken = Instant(nanoseconds: Int64(bigEndianBytes: value[1..<9]))
    begun = Instant(nanoseconds: Int64(bigEndianBytes: value[9..<17]))
    revocations = known
    isReviewed = try store.get(.meta, key: Self.reviewedKey) == bigEndianBytes(begun.nanoseconds)
  }

  package func keep(in store: Store) throws(Fault) {
    try store.write(WriteSet(meta: Self.key, value: value), synced: true)
  }

  /// The time from which on an operator has to repeat revocations; nil: other nodes knew them, or
  /// it is long ago.
  package func repeatSince(at wall: Instant) -> Instant? {
    let isNew = wall - begun < .seconds(Limits.restoredWarningDays * 86_400)
    return revocations == .missing && isNew ? taken : nil
  }
}
