import ClusterMessages
import Digest
import DiskFiles
import NodeCore
import Ownership
import Replication
import SlotStore

/// The `DiskRecord` and the evidence for the next start, in table `meta`:
///
///     lu              `ClusterRecovery`; a directory without the row counts as stopped cleanly
///     lw, slot u16    `ClusterRestoredSlot`: a review that version 0.2.0 left unfinished; only read and deleted
///
/// A slot with a row `lw` votes with its backup's rank. It may have accepted writes since, so a newer replica requires `backup
/// resolve`.
package struct RecoveryRow {
  private(set) var disk = DiskRecord()
  /// The last run stopped in good order, and the directory is no backup.
  private(set) var wasClean = true
  /// The fields that describe this run.
  private var run = ClusterRecovery()
  /// The slots that have a row `lw`.
  private var reviews: Set<UInt16> = []

  private static let key = Array("lu".utf8)
  static let reviewPrefix = Array("lw".utf8)
  /// An empty file that is never changed. A copy of it has another inode or time of change.
  private static let stampFile = "STAMP"

  /// Judges the disk, ranks its slots, and notes that a run has begun. Before the run takes its incarnation.
  init(beginningIn store: Store, isBackup: Bool, isSynced: Bool, bootID: String) throws(Fault) {
    var last = ClusterRecovery(clean: true)
    if let value = try store.get(.meta, key: Self.key) {
      guard let found = try? ClusterRecovery(decoding: value) else { throw Self.unreadable }
      last = found
    }
    run = Self.describeRun(in: store.path, isSynced: isSynced, bootID: bootID)
    var evidence = ReplicaTrust.Evidence()
    evidence.isBackup = isBackup
    evidence.hasTornTail = !store.openingNotes.isEmpty
    evidence.stoppedCleanly = last.clean
    evidence.hasSameFiles = run.files != 0 && run.files == last.files
    evidence.hasSameBoot = run.boot == last.boot
    evidence.wasSynced = last.synced
    let trust = ReplicaTrust(evidence)
    wasClean = last.clean && trust == .intact
    let cluster = ClusterRows(store: store)
    if let own = try cluster.identity()?.node, let map = try cluster.map(), map.version > 0 {
      try read(last)
      let replicas = try ReplicaRows.all(in: store)
      let owned = Set((0..<UInt16(clamping: map.slotCount)).filter { map.owner(of: $0) == own })
      try readReviews(in: store, owned: owned.subtracting(replicas.keys))
      // Version 0.2.0 leaves no evidence. After its crash it doubts its own slots, and lets its replicas vote.
      let isUpgrade = last.boot == 0 && trust == .unproven
      for slot in owned { disk.lowerTrust(in: slot, to: trust) }
      let arrived = try SlotMoveRow.all(in: store).incoming.filter { $0.complete != nil }
      disk.start(
        as: own, in: map, trust: isUpgrade ? .synced : trust, replicas: { replicas[$0] },
        lastRun: (try cluster.incarnationOfLastRun(of: own), store.recoveredSequence),
        arrived: arrived.map { ($0.id.slot, $0.id.epoch) })
    }
    try store.write(write(disk, isClean: false), synced: trust < .unproven)
  }

  /// Returns the write that persists `disk`.
  func write(_ disk: DiskRecord, isClean: Bool) -> WriteSet {
    var row = run
    row.clean = isClean
    row.uncompared = disk.ranks.sorted { $0.key < $1.key }.map { ClusterCopyHolding($1, of: $0) }
    if let last = disk.doubts.keys.max() {
      row.trust = (0...last).map { disk.trust(in: $0).rawValue }
    }
    row.promised = SlotList.write(disk.promised.sorted())
    row.promisedVersion = disk.promisedVersion
    var set = WriteSet(meta: Self.key, value: row.encoded())
    for slot in reviews.subtracting(disk.forked.keys).sorted() {
      set.delete(.meta, key: Self.reviewPrefix + bigEndianBytes(slot))
    }
    return set
  }

  private static let unreadable = Fault(
    .damaged, "the row that says how the last run stopped cannot be read")

  private mutating func read(_ row: ClusterRecovery) throws(Fault) {
    for one in row.uncompared { disk.ranks[UInt16(clamping: one.slot)] = one.rank }
    for (slot, value) in row.trust.enumerated() {
      guard let trust = ReplicaTrust(rawValue: value) else { throw Self.unreadable }
      disk.lowerTrust(in: UInt16(clamping: slot), to: trust)
    }
    guard let promised = try? SlotList.read(row.promised) else { throw Self.unreadable }
    disk.promised = Set(promised)
    disk.promisedVersion = row.promisedVersion
  }

  private mutating func readReviews(in store: Store, owned: Set<UInt16>) throws(Fault) {
    for row in try store.rows(.meta, prefix: Self.reviewPrefix) where row.key.count == 4 {
      let slot = UInt16(bigEndianBytes: row.key[2...])
      guard let review = try? ClusterRestoredSlot(decoding: row.value), let backup = review.backup
      else { throw Fault(.damaged, "the row about restored slot \(slot) cannot be read") }
      reviews.insert(slot)
      if !owned.contains(slot) {
        disk.lowerTrust(in: slot, to: review.afterCrash ? .unproven : .restored)
      } else if !review.afterCrash || !review.newer.isEmpty {
        // Any other slot has only missed a follower after a crash, and has its new base.
        disk.ranks[slot] = backup.rank
        disk.forked[slot] = Set(review.cleared.map { NodeID($0) })
        disk.lowerTrust(in: slot, to: review.yielding ? .replaced : .restored)
      }
    }
  }

  /// A stamp that cannot be written only leaves the next start without evidence.
  private static func describeRun(in directory: String, isSynced: Bool, bootID: String)
    -> ClusterRecovery
  {
    func digest(_ text: String) -> UInt64 { xxh3_128(Array(text.utf8)).low | 1 }
    let stamp = "\(directory)/\(stampFile)"
    if fileVersion(stamp) == nil {
      try? writeWhole(stamp, [])
      try? syncDirectory(directory)
    }
    return ClusterRecovery(
      boot: digest("\(bootID) \(fileIdentity(stamp) ?? "")"),
      files: fileVersion(stamp).map(digest) ?? 0, synced: isSynced)
  }
}
