import Base
import Digest
import Engine
import Ring
import SlotStore
import Store
import TestKit
import Testing
import Token

@Suite("The copy of a tenant's rows into a substitute", .timeLimit(.minutes(5)))
struct TenantCopyTests {
  /// An engine whose disk is the source of a copy, and the store of the substitute.
  private final class Bench {
    static let substitute: UInt16 = 4_100
    static let slot = TenantID(org: "acme").slot

    let rig: EngineRig
    let rows = TenantRows(of: "acme", in: slot)
    let source: Store
    let target: Store
    private let folder: TestFolder
    private var copy: TenantCopy!

    init(retention: Retention = Retention()) throws {
      var settings = EngineSettings()
      settings.retention = retention
      rig = EngineRig(settings)
      folder = try TestFolder()
      var options = StoreOptions()
      options.createIfMissing = true
      source = try Store(path: folder.path + "/source", options: options)
      target = try Store(path: folder.path + "/target", options: options)
      try begin()
    }

    deinit {
      try? source.close()
      try? target.close()
    }

    /// A channel of this name in the slot.
    static func channel(_ name: String, in slot: UInt16 = slot) -> ChannelRef {
      let ref = EngineRig.channel(name)
      return ChannelRef(
        id: ref.id.moved(to: slot), family: .skytale, name: name, org: ref.org, tenant: ref.tenant,
        archived: true)
    }

    func publish(_ name: String, _ numbers: ClosedRange<UInt64>) {
      for number in numbers {
        rig.publish(1, Self.channel(name), "m\(number)", producer: 7, producerSequence: number)
      }
    }

    func begin() throws {
      let (set, begun) = try TenantCopy.begin(in: Self.substitute, epoch: 3, store: target)
      try write(set, to: target)
      copy = TenantCopy(of: rows, to: begun, pageBytes: 400)
    }

    func write(_ set: WriteSet, to store: Store) throws {
      if !set.isEmpty { try store.write(set, synced: false) }
    }

    /// Runs a round on what the engine has written, or only its first pages.
    func round(isFinal: Bool, pages: Int = .max) throws {
      var set = WriteSet()
      for table: Table in [.records, .state, .tokens] {
        for row in try source.rows(table) { set.delete(table, key: row.key) }
        for row in rig.disk.rows(table) { set.put(table, key: row.key, value: row.value) }
      }
      try write(set, to: source)
      try copy.beginRound(isFinal: isFinal, in: source)
      for _ in 0..<pages {
        if copy.isRoundOver { break }
        let page = try copy.nextPage(in: source)
        #expect(SlotRows.slots(of: page).allSatisfy { $0 == Self.substitute })
        try write(page, to: target)
      }
    }

    /// An engine on a replica of the substitute, which has caught up by its log and its state.
    func replica() throws -> EngineRig {
      var set = WriteSet()
      let log = try SlotRows.log(Self.substitute, after: 0, limitBytes: 1 << 20, in: target)
      set.append(operations: log.rows)
      for piece in try SlotRows.state(
        Self.substitute, isFresh: true, pieceBytes: 1 << 20, in: target)
      {
        set.append(operations: piece)
      }
      let disk = SimDisk()
      disk.apply(set, synced: true)
      #expect(try disk.rows(.records).map(\.value) == target.rows(.records).map(\.value))
      return EngineRig(disk: disk)
    }

    /// Expects the channel to be sound in the substitute, with the messages that it has in the source.
    func expectWhole(_ name: String, count: Int) throws {
      func messages(_ rig: EngineRig, _ ref: ChannelRef) -> [String] {
        rig.restart()
        rig.subscribe(2, ref, start: .sequence(1), follow: false)
        return rig.hear().filter { $0.hasPrefix("deliver") }
      }
      let replica = try replica()
      let moved = Self.channel(name, in: Self.substitute)
      #expect(replica.verify(moved).isEmpty)
      #expect(messages(replica, moved) == messages(rig, Self.channel(name)))
      #expect(messages(replica, moved).count == count)
    }
  }

  private let name = "acme/rooms/a"
  private let moved = Bench.channel("acme/rooms/a", in: Bench.substitute)

  @Test("Rounds add up to the channel, which answers a retry and goes on")
  func rounds() throws {
    let bench = try Bench()
    bench.publish(name, 1...10)
    bench.publish("acme2/rooms/a", 1...3)
    try bench.round(isFinal: false)
    #expect(try bench.target.rows(.state, prefix: [StateKind.head]).isEmpty)
    bench.publish(name, 11...12)
    try bench.round(isFinal: true)
    try bench.expectWhole(name, count: 12)
    #expect(try bench.target.slotHead(Bench.substitute) == 12)
    let replica = try bench.replica()
    replica.publish(1, moved, "m5", producer: 7, producerSequence: 5)
    replica.publish(1, moved, "m13", producer: 7, producerSequence: 13)
    #expect(replica.hear() == ["accepted 1 #1 5 again", "accepted 1 #1 13"])
    #expect(replica.verify(moved).isEmpty)
  }

  @Test("Retention between two rounds leaves no gap", arguments: [11, 13, 30] as [UInt64])
  func retention(last: UInt64) throws {
    let bench = try Bench(retention: Retention(messages: 4))
    bench.publish(name, 1...10)
    bench.rig.pass(.seconds(120))
    try bench.round(isFinal: false)
    bench.publish(name, 11...last)
    bench.rig.pass(.seconds(120))
    try bench.round(isFinal: true)
    try bench.expectWhole(name, count: 4)
  }

  @Test("A record that was taken back after its copy is replaced")
  func takenBack() throws {
    let bench = try Bench()
    bench.publish(name, 1...5)
    try bench.round(isFinal: false)
    bench.rig.disk.powerCut(keeping: 3)
    bench.rig.restart()
    bench.publish(name, 21...24)
    try bench.round(isFinal: true)
    try bench.expectWhole(name, count: bench.rig.disk.rows(.records).count)
  }

  @Test("A deleted channel stays deleted, and uses no sequence again")
  func deletion() throws {
    let bench = try Bench()
    bench.publish(name, 1...5)
    try bench.round(isFinal: true)
    bench.rig.turn { $0.receiveDelete(Bench.channel(name), token: 1, at: $1) }
    try bench.round(isFinal: true)
    try bench.expectWhole(name, count: 0)
    let replica = try bench.replica()
    replica.publish(1, moved, "new")
    #expect(replica.hear() == ["accepted 1 #1 6"])
  }

  @Test("A copy that is given up at any page leaves nothing in the next", arguments: 0..<8)
  func interrupted(pages: Int) throws {
    let bench = try Bench()
    bench.publish(name, 1...6)
    bench.publish("acme/rooms/b", 1...3)
    try bench.round(isFinal: true, pages: pages)
    bench.rig.turn { $0.receiveDelete(Bench.channel("acme/rooms/b"), token: 1, at: $1) }
    try bench.begin()
    try bench.round(isFinal: true)
    try bench.expectWhole(name, count: 6)
    try bench.expectWhole("acme/rooms/b", count: 0)
  }

  @Test("Damage is copied as damage, and the slot's loss goes along")
  func damageAndLoss() throws {
    let bench = try Bench()
    bench.publish(name, 1...3)
    bench.rig.disk.flip(.records, RecordKey.key(Bench.channel(name).id, 2), bit: 500)
    var set = WriteSet()
    let loss = SlotLossRow(base: Limits.lossStride, wall: .zero, why: "restored")
    set.put(.state, key: SlotLossRow.key(Bench.slot), value: loss.value)
    bench.rig.disk.apply(set, synced: true)
    try bench.round(isFinal: true)
    let replica = try bench.replica()
    #expect(replica.verify(moved) == [.damaged(first: 2, .checksum)])
    replica.publish(1, moved, "new")
    #expect(replica.hear() == ["accepted 1 #1 \(Limits.lossStride)"])
  }

  @Test("The accounts go along, and the erasure spares other names and all grants")
  func erasure() throws {
    let bench = try Bench()
    let tenant = TenantID(org: "acme")
    let keys = [tenant, TenantID(tenant.value + 1)].map { TokenRows.prefixes(of: $0)[0] }
    let grant = GrantRow.key(channel: Bench.channel(name).id, tenant: TenantID(5))
    var set = WriteSet()
    for key in keys { set.put(.tokens, key: key, value: [1]) }
    set.put(.state, key: grant, value: [1])
    bench.rig.disk.apply(set, synced: true)
    bench.publish(name, 1...3)
    bench.publish("acme2/rooms/a", 1...2)
    try bench.round(isFinal: true)
    let copied = try bench.target.rows(.tokens, prefix: [keys[0][0]]).map(\.key)
    #expect(copied == [TokenRows.key(keys[0], in: Bench.substitute)])
    let erasure = bench.rows.erasure(
      of: try bench.rows.channels(in: bench.source), in: bench.source)
    try bench.write(erasure.set, to: bench.source)
    #expect(erasure.deleted == [Bench.channel(name).id])
    #expect(try bench.source.rows(.tokens, prefix: [keys[0][0]]).map(\.key) == [keys[1]])
    #expect(try bench.source.rows(.records).count == 2)
    #expect(try bench.source.stateRows(of: Bench.channel(name).id).map(\.key) == [grant])
  }
}
