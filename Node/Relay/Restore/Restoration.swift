import Base
import Engine
import Loop
import Report
import Store

/// The note that the data directory was put back from a backup: what was done since that was taken
/// is not in it. Table `meta` keeps the last time under `lr`: u8 version, 1, i64 taken, i64 first
/// start (nanoseconds since 1970), u8 what is known of revocations.
struct Restoration: Sendable, Equatable {
  /// How much is known of keys revoked, tenants suspended and deleted, grants withdrawn and signing
  /// keys replaced since.
  enum Revocations: UInt8, Sendable {
    /// Other nodes are still to be asked.
    case unasked = 0
    /// Other nodes have answered.
    case known = 1
    /// Nobody knows: an operator has to repeat them.
    case missing = 2
  }
  var taken: Instant
  var begun: Instant
  var revocations = Revocations.unasked
  /// False: version 0.1.0 began this restore, and wrote no `RestoredRows`.
  var isReviewed = true

  static let key = Array("lr".utf8)
  /// The row has `begun` of the last restore that wrote `RestoredRows`.
  static let reviewedKey = Array("lv".utf8)

  var value: [UInt8] {
    [1] + bigEndianBytes(taken.nanoseconds) + bigEndianBytes(begun.nanoseconds)
      + [revocations.rawValue]
  }

  init(taken: Instant, begun: Instant) { (self.taken, self.begun) = (taken, begun) }

  /// nil: the directory never was a backup.
  init?(in store: Store) throws(Fault) {
    guard let value = try store.get(.meta, key: Self.key) else { return nil }
    guard value.count == 18, value[0] == 1, let known = Revocations(rawValue: value[17]) else {
      throw Fault(.damaged, "the row that says of when the restored backup was")
    }
    taken = Instant(nanoseconds: Int64(bigEndianBytes: value[1..<9]))
    begun = Instant(nanoseconds: Int64(bigEndianBytes: value[9..<17]))
    revocations = known
    isReviewed = try store.get(.meta, key: Self.reviewedKey) == bigEndianBytes(begun.nanoseconds)
  }

  func keep(in store: Store) throws(Fault) {
    var set = WriteSet()
    set.put(.meta, key: Self.key, value: value)
    try store.write(set, synced: true)
  }

  /// The time from which on an operator has to repeat revocations; nil: other nodes knew them, or
  /// it is long ago.
  func repeatSince(at wall: Instant) -> Instant? {
    let isNew = wall - begun < .seconds(Limits.restoredNoticeDays * 86_400)
    return revocations == .missing && isNew ? taken : nil
  }

  /// The first start on a backup, or without the end of the log: all that channels may have had since is taken for lost.
  /// Before anything is served.
  /// - Returns: the last time that the directory was put back.
  static func begin(_ directory: String, _ store: Store, _ log: Log) throws(Fault) -> Restoration? {
    let now = Timestamp.now()
    var set = WriteSet()
    let (rows, slots) = (SlotLossRows(store: store), SlotLossRows.everySlot)
    guard let mark = try BackupMark(in: directory) else {
      // Messages that are given up were acknowledged, and maybe read.
      if !store.openingNotes.isEmpty {
        _ = try rows.put(slots, .tornTail, at: now, into: &set)
        try store.write(set, synced: true)
        try endKeyPackages(in: store)
      }
      return try Restoration(in: store)
    }
    let found = Restoration(taken: mark.taken, begun: now)
    let base = try rows.put(slots, .restored, steps: mark.step(at: now), at: now, into: &set)
    set.put(.meta, key: key, value: found.value)
    set.put(.meta, key: reviewedKey, value: bigEndianBytes(now.nanoseconds))
    try RestoredRows(store: store).begin(into: &set)
    try store.write(set, synced: true)
    try endKeyPackages(in: store)
    // If the mark stays after all, the next start goes on behind the next multiple.
    try BackupMark.remove(from: directory)
    log.warn(
      "this is a backup: what came after it is lost, and channels go on behind all that they had",
      ["taken": .of(Timestamp.text(mark.taken)), "from_sequence": .of(base)])
    return found
  }
}

extension NodeHost {
  /// Has `posthouse check` ask for the revocations to be repeated: a slot has gone back to accounts that may lack some, and the
  /// other nodes' word was applied before that. From any thread.
  func doubtRevocations() {
    loops[0].post { [self] in authority.cluster?.doubtRevocations() }
  }

  /// Notes how much is known of revocations since the backup was taken.
  func receiveRevocations(_ known: Restoration.Revocations) {
    guard var restoration = restoration.value, restoration.revocations != known else { return }
    restoration.revocations = known
    self.restoration.value = restoration
    do throws(Fault) {
      try restoration.keep(in: store)
    } catch {
      log.error("what is known of revocations cannot be kept", ["why": .of(error)])
    }
    if known != .missing { return }
    log.warn(
      "keys revoked, tenants suspended or deleted, grants withdrawn and signing keys replaced since the backup may be good "
        + "again: repeat that",
      ["since": .of(Timestamp.text(restoration.taken))])
  }
}
