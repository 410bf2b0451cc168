import Base
import Digest
import Engine
import TestKit
import Testing

@Suite("Limits of an org's channels", .timeLimit(.minutes(10)))
struct OrgLimitTests {
  let ref = EngineRig.channel("acme/ns/a")
  let other = EngineRig.channel("globex/ns/a")
  let acme = componentHash("acme")

  @Test("A full org refuses new messages, answers retries, and closes streams without answers")
  func full() {
    let rig = EngineRig()
    rig.publish(1, ref, "old", producer: 5, producerSequence: 1)
    _ = rig.hear()
    rig.turn { engine, _ in engine.receiveFull([acme]) }
    rig.publish(1, ref, "old", producer: 5, producerSequence: 1)
    rig.publish(1, ref, "new", producer: 5, producerSequence: 2)
    rig.publish(2, ref, "new", kind: .skytale, token: 0)
    rig.publish(3, other, "free")
    #expect(
      rig.hear() == [
        "accepted 1 #1 1 again", "refused 1 #1 quota_exceeded", "end 2 quota_exceeded",
        "accepted 3 #1 1",
      ])
    #expect(rig.engine.counters.pendingBytes == 0)
    rig.turn { engine, _ in engine.receiveFull([]) }
    rig.publish(1, ref, "new", producer: 5, producerSequence: 2)
    #expect(rig.hear() == ["accepted 1 #1 2"])
  }

  @Test("Near an org's limit, the rest is reserved for its own agents")
  func reserve() {
    let rig: EngineRig = EngineRig()
    let guest: Principal = EngineRig.principal("globex")
    rig.publish(1, ref, "a")
    rig.turn { $0.receiveGrant(ref.id, tenant: guest.tenant, granted: true, at: $1) }
    rig.engine.nearlyFullOrgs = [acme]
    rig.publish(2, ref, "b", as: guest)
    rig.publish(1, ref, "c")
    #expect(rig.hear() == ["accepted 1 #1 1", "refused 2 #1 quota_exceeded", "accepted 1 #1 2"])
  }

  @Test("An org above its share of the disk is refused, but for the logs of its queues")
  func diskShare() {
    let rig = EngineRig()
    let log = EngineRig.channel("acme//skill")
    rig.engine.orgsOverDiskShare = [acme]
    for (index, channel) in [ref, other, log].enumerated() { rig.publish(index + 1, channel, "a") }
    #expect(rig.hear() == ["refused 1 #1 disk_full", "accepted 2 #1 1", "accepted 3 #1 1"])
    #expect(rig.engine.isOverDiskShare(log) && !rig.engine.isOverDiskShare(other))
  }

  @Test("A queue's log has no tail, and is trimmed in small records with their exact bytes")
  func queueLog() throws {
    let rig = EngineRig()
    let log = EngineRig.channel("acme//skill")
    rig.writes = false
    for _ in 1...10 { rig.publish(1, log, String(repeating: "a", count: 20_000)) }
    rig.writes = true
    rig.write()
    let before = try #require(rig.engine.channelState(log.id))
    #expect(before.last == 10 && before.tailBytes == 0)
    rig.turn { $0.trimLog(log.id, before: 6, at: $1) }
    #expect(rig.engine.channelState(log.id)?.bytesStored == before.bytesStored / 2)
    #expect(rig.readCount == 0)
  }

  @Test("A trim reads only the records from before the load, and forgets those of a failed write")
  func queueLogFromDiskAndMemory() throws {
    let rig: EngineRig = EngineRig()
    let log: ChannelRef = EngineRig.channel("acme//skill")
    let entry: String = String(repeating: "a", count: 20_000)
    rig.publish(1, log, entry)
    let bytes: UInt64 = try #require(rig.engine.channelState(log.id)).bytesStored
    rig.restart()
    rig.publish(1, log, entry)
    rig.writes = false
    rig.publish(1, log, "lost")
    rig.failWrites()
    rig.writes = true
    rig.pass(.seconds(5))
    for _ in 3...6 { rig.publish(1, log, entry) }
    for floor: UInt64 in [3, 5] {
      rig.turn { $0.trimLog(log.id, before: floor, at: $1) }
      let state = try #require(rig.engine.channelState(log.id))
      #expect(state.oldest == floor && state.bytesStored == (7 - floor) * bytes)
      #expect(rig.readCount == 1)
    }
  }

  @Test("The growth adds up to the bytes kept, over retention and deletion")
  func growth() {
    var settings = EngineSettings()
    settings.reportsGrowth = true
    let rig = EngineRig(settings)
    func sum() -> Int64 { rig.engine.growth.filter { $0.org == acme }.reduce(0) { $0 + $1.bytes } }
    for channel in [ref, other] {
      for i in 1...5 { rig.publish(1, channel, "m\(i)") }
    }
    let rules = [acme: OrgRetention(all: Retention(messages: 2))]
    rig.turn { engine, _ in engine.receiveRetention(rules) }
    rig.pass(.seconds(11))
    #expect(rig.engine.channelState(ref.id)?.oldest == 4)
    #expect(rig.engine.channelState(other.id)?.oldest == 1)
    #expect(rig.engine.channelState(ref.id)?.bytesStored == UInt64(sum()))
    rig.turn { $0.receiveDelete(ref, token: 1, at: $1) }
    #expect(sum() == 0)
  }

  @Test(
    "A channel's bound replaces its tenant's, and neither exceeds the node's",
    arguments: [
      [0, 0, 0, 0], [0, 5, 0, 5], [9, 5, 0, 9], [9, 5, 7, 7], [0, 0, 7, 7], [2, 5, 7, 2],
    ] as [[UInt64]])
  func precedence(row: [UInt64]) {
    let rules = OrgRetention(
      all: Retention(messages: row[1]), channels: ["acme/a/b": Retention(messages: row[0])])
    #expect(rules.of("acme/a/b", within: Retention(messages: row[2])).messages == row[3])
  }

  @Test("A channel's retention does not apply to another spelling of its name")
  func spellings() {
    let rules = OrgRetention(channels: ["acme/a/\u{e9}": Retention(messages: 5)])
    #expect(rules.of("acme/a/\u{e9}", within: Retention()).messages == 5)
    #expect(rules.of("acme/a/e\u{301}", within: Retention()).messages == 0)
  }

  @Test("A scan replaces the ledger's totals, and keeps the growth that it has not seen")
  func ledger() {
    var ledger = StorageLedger()
    ledger.add(50, to: 1)
    ledger.add(9, to: 2)
    ledger.beginScan()
    ledger.add(7, to: 1)
    ledger.endScan([1: 100])
    #expect(ledger.stored == [1: 107] && ledger.hasChanged)
    ledger.beginScan()
    ledger.endScan(nil)
    #expect(ledger.stored == [1: 107])
  }
}
