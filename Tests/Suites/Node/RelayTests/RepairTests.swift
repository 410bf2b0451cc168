import AdminMessages
import Base
import ClusterMessages
import Digest
import Engine
import FoundationEssentials
import Store
import Testing

@testable import NodeCore
@testable import Operations
@testable import Relay
@testable import ReplicationHost
@testable import SlotStore

@Suite("Repair from copies", .timeLimit(.minutes(10))) struct RepairTests {
  private func at(_ seconds: Int64) -> Instant { Instant.zero + .seconds(seconds) }

  @Test("Failed repairs are tried less and less often, and sooner for a reader")
  func schedule() {
    var schedule = RepairSchedule()
    schedule.receiveDamaged(["a"], at: at(0))
    var tries: [Int64] = []
    for second in Int64(0)...200 where schedule.nextFile(at: at(second)) != nil {
      tries.append(second)
      schedule.receiveOutcome(of: "a", Fault(.damaged), at: at(second))
    }
    #expect(tries == [0, 1, 3, 7, 15, 31, 63, 127, 191])
    schedule.receiveDamaged(["a", "b"], at: at(191))
    schedule.receiveRead(of: "a")
    #expect(schedule.nextFile(at: at(191)) == "b")
    #expect(schedule.nextFile(at: at(192)) == "a")
    schedule.receiveDamaged(["b"], at: at(193))
    #expect(schedule.faults.isEmpty)
  }

  @Test("A tail that differs for a moment is not reported")
  func differences() {
    let tail = ChannelID(high: 1, low: 1)
    let fork = ChannelID(high: 2, low: 2)
    var differences = ChainDifferences()
    differences.receiveFound([tail, fork], on: NodeID(2))
    differences.receiveRecheck([tail, fork], on: NodeID(2))
    #expect(differences.confirmed.isEmpty)
    differences.receiveRecheck([fork], on: NodeID(2))
    #expect(differences.confirmed == [fork: [NodeID(2)]])
  }

  @Test(
    "Chains prove the rows of trimmed runs, and a copy with another chain is reported, not used")
  func chains() throws {
    // A node that has read the runs lately would repair the file from its cache, and ask nobody.
    let cluster = try TestCluster.moving(
      3, ["--set", "cluster.scrub_interval=100ms"], copies: true,
      seams: NodeSeams(blockCacheBytes: 0))
    let name = cluster.channel(at: 0, "repaired")
    let id = ChannelID(family: .skytale, name: name)
    let stores: [Store] = cluster.nodes.map(\.store)
    let range = SlotRange(.records, slot: id.slot)
    let publisher = try MovingPublisher(cluster.nodes[0], name, "it")
    try cluster.until("records") { (try? stores[0].slotHead(id.slot)) ?? 0 >= 40 }
    _ = publisher.finish()
    try cluster.until("copies", seconds: 120) {
      stores.allSatisfy { (try? $0.chainHead(id)) == (try? stores[0].chainHead(id)) }
    }
    let records = try stores[0].rows(in: range, limitBytes: .max)
    var set = WriteSet()
    // A segment with few bytes would not get a file.
    set.put(.meta, key: Array("test".utf8), value: [UInt8](repeating: 0, count: 200_000))
    try stores[1].write(set, synced: false)
    try stores[1].flush()
    // These reads would fill a cache, so a node that has one fails this test every time.
    #expect(try stores[1].rows(in: range, limitBytes: .max) == records)
    _ = try stores[1].rows(in: SlotRange(logOf: id.slot), limitBytes: .max)

    // A head that lags is no difference; a head with another hash is one.
    var old = try #require(try stores[0].chainHead(id))
    let third = try RecordReader.header(records[2], channel: id)
    old.last = third.first - 1
    old.hashHigh = third.previous.high
    old.hashLow = third.previous.low
    var forked = old
    forked.hashLow ^= 1
    #expect(try stores[0].answer(ClusterChainsRequest(heads: [old, forked])).different == [forked])

    // Two records go as by retention, so that no copy can reproduce the checksums.
    var head = try HeadRow(decoding: try #require(try stores[0].get(.state, key: HeadRow.key(id))))
    head.oldest = third.first
    set = WriteSet()
    set.deleteRange(.records, from: records[0].key, to: records[2].key)
    for index in 1..<third.slotIndex { set.delete(.slots, key: SlotRow.key(id.slot, index)) }
    set.put(.state, key: HeadRow.key(id), value: head.encoded)
    try stores[0].write(set, synced: false)
    try cluster.until("trimmed") {
      stores.allSatisfy { (try? $0.chainHead(id))?.oldest == head.oldest }
    }
    let kept = Array(records[2...])
    let low = records[0].key
    let end = records[records.count - 1].key + [0]
    let chain = ClusterChainHead(id, head)
    #expect(chain.isCovered(by: kept, low: low, end: end))
    for hole in [0, 5, kept.count - 1] {
      #expect(!chain.isCovered(by: kept.filter { $0 != kept[hole] }, low: low, end: end))
    }

    func toggleFork() throws {
      head.hash.low ^= 1
      var set = WriteSet()
      set.put(.state, key: HeadRow.key(id), value: head.encoded)
      try stores[1].write(set, synced: false)
    }
    func says(_ text: String) -> Bool {
      cluster.nodes[1].context.problems.all.contains { $0.found.contains(text) }
    }
    try toggleFork()
    let file = URL(filePath: cluster.data(1) + "/runs/00000001.run")
    try Data(count: try Data(contentsOf: file).count).write(to: file)
    try cluster.until("the fork is reported") {
      says("\(name) differs from the replica on n1 and n3")
    }
    try cluster.until("no copy is taken") { says("n1 has other rows") }
    try toggleFork()
    try cluster.until("repaired", seconds: 120) {
      stores[1].damagedRunFiles.isEmpty && !says("differs")
    }
    for range in SlotRows.copied(id.slot) {
      let owned = try stores[0].rows(in: range, limitBytes: .max)
      #expect(try stores[1].rows(in: range, limitBytes: .max) == owned)
    }

    for table in [UInt32(Table.tokens.rawValue), UInt32(Table.records.rawValue), 300] {
      let request = ClusterRepairRequest(table: table, low: [0, 0, 0], end: [0xff])
      #expect(throws: Fault.self) { try stores[0].answer(request) }
    }
  }
}
