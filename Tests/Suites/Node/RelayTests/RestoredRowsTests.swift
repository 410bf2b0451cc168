import Base
import ClusterMessages
import Codec
import Engine
import Loop
import Ownership
import Replication
import Report
import Store
import Testing

@testable import Operations
@testable import ReplicationHost
@testable import Ring
@testable import SlotStore

@Suite("Rows of a restore", .timeLimit(.minutes(5))) struct RestoredRowsTests {
  private let own = NodeID(1)
  private let other = NodeID(2)

  @Test("rank its slots as their followers do, and turn its hand-overs into copies") func moves()
    throws
  {
    let folder = try TestFolder()
    var options = StoreOptions()
    options.createIfMissing = true
    let store = try Store(path: folder.path + "/data", options: options)
    defer { try? store.close() }
    var map = RingMap(slotBits: 4)
    map.version = 1
    map.revision = 1
    map.nodes = [own, other].map { RingNode(id: $0, name: "n\($0.value)") }
    map.owners = [own] + Array(repeating: other, count: 15)
    map.epochs = Array(repeating: 3, count: 16)
    // The node has raised its incarnation within the run, and its followers know the first one.
    for incarnation: UInt64 in [9, 12] {
      let identity = ClusterRows.Identity(node: own, incarnation: incarnation, cluster: "c")
      try ClusterRows(store: store).keep(identity, beginsRun: incarnation == 9)
    }
    var set = WriteSet()
    set.put(.meta, key: ClusterRows.mapKey, value: map.encoded)
    for slot: UInt16 in [0, 1] {
      let move = SlotMoveID(
        slot: slot, attempt: 1, epoch: 3 - UInt64(slot), source: own, target: other)
      let intent = SlotIntent(move: move, sealedAt: 0, seal: SlotSeal(run: 1, count: 1))
      SlotMoveRow.put(intent, mapVersion: 5, into: &set)
    }
    let coming = SlotMoveID(slot: 2, attempt: 1, epoch: 3, source: other, target: own)
    let arrival = SlotMoveRow.Copy(id: coming, run: 1, have: 5, complete: nil)
    set.put(.meta, key: SlotMoveRow.copyKey(2), value: SlotMoveRow.value(arrival))
    try store.write(set, synced: false)
    func mapVersion(attempt: UInt64) throws -> UInt64? {
      let move = SlotMoveID(slot: 0, attempt: attempt, epoch: 3, source: own, target: other)
      return try SlotMoveRow.mapVersion(of: move, in: store)
    }
    #expect(try [1, 2].map(mapVersion) == [5, nil])

    try DiskStart.noteRestore(BackupMark(taken: Timestamp.now()), in: store)
    #expect(try mapVersion(attempt: 1) == nil)
    let left = try SlotMoveRow.all(in: store)
    #expect(left.intents.isEmpty && left.incoming.isEmpty)
    #expect(try ReplicaRows.all(in: store).mapValues(\.state) == [1: .consistent, 2: .partial])
    func start(isBackup: Bool = false, isSynced: Bool = false, boot: String = "a") throws
      -> RecoveryRow
    {
      try RecoveryRow(beginningIn: store, isBackup: isBackup, isSynced: isSynced, bootID: boot)
    }
    // A first start, a crash, a power cut under `synced`, and one under `written`.
    let starts = [
      try start(), try start(isSynced: true), try start(boot: "b"), try start(boot: "c"),
    ]
    #expect(starts.map { $0.disk.trust(in: 0) } == [.intact, .intact, .synced, .unproven])
    let ranks = try start(isBackup: true).disk.ranks
    #expect(try SlotLossRows(store: store).bases().isEmpty)
    #expect(ranks.count == 16 && ranks[0]?.incarnation == 9)
    #expect([0, 1, 2].map { ranks[$0]?.epoch } == [3, 2, 0])

    // Version 0.2.0 has left a review, which lasts until the slot's election.
    let review = ClusterRestoredSlot(backup: ClusterCopyHolding(epoch: 2), cleared: [other.value])
    let key = RecoveryRow.reviewPrefix + [0, 0]
    try store.write(WriteSet(meta: key, value: review.encoded()), synced: false)
    _ = try start()
    let row = try start()
    #expect(row.disk.forked == [0: [other]] && row.disk.ranks[0]?.epoch == 2)
    try store.write(row.write(DiskRecord(), isClean: true), synced: false)
    #expect(try store.get(.meta, key: key) == nil)
  }

  @Test("A map is not announced while the loss of its slots cannot be recorded")
  func unreadableLossMark() throws {
    let cluster = try TestCluster.moving(2)
    let node = cluster.nodes[0]
    let slot = cluster.slot(cluster.channel(at: 1, "gone"))
    func mark(_ value: [UInt8]) throws {
      var set = WriteSet()
      set.put(.meta, key: SlotLossRows.highestKey, value: value)
      try node.store.write(set, synced: false)
    }
    cluster.stop(1)
    try mark([1])
    try cluster.lose(1, waits: false)
    try cluster.until("the map is refused") { cluster.logged("the row of the highest base") }
    #expect(cluster.place(of: slot) == 1)
    try mark(bigEndianBytes(UInt64(0)))
    try cluster.until("the map is announced") { cluster.place(of: slot) == 0 }
    #expect(try SlotLossRows(store: node.store).loss(of: slot)?.base ?? 0 >= Limits.lossStride)
  }
}
