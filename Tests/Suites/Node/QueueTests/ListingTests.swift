import Base
import ChannelMessages
import Codec
import Queue
import QueueSim
import SkillRecords
import Testing

@Suite("A queue's listing") struct ListingTests {
  private var rig = Rig(releases: [1])

  @Test("survives compaction on a full disk and a failover, and is sent to no client")
  mutating func stored() throws {
    let listing = SimRelease(2).listing(schema: .init(repeating: 32, count: 20_000))
    rig.start(20, release: 2) { $0.listing = listing.encoded() }
    let written = UInt64(rig.log.count)
    for number: UInt8 in 1...5 {
      rig.submit(number) { $0.piece?.data = .init(repeating: 0, count: 100_000) }
    }
    rig.answer(call: 1)
    rig.engine.diskSpace = .short
    rig.pass(milliseconds: 1_000)
    try rig.failOver(from: written + 1)
    let entry = CatalogueEntry(name: "acme/echo", signed: listing.signed, callers: ["tenant2"])
    #expect(rig.reports.last == .listed(entry, listing.schemas!))
    #expect(rig.sent.values.joined().allSatisfy { $0.kind != .config || $0.encoded().count < 200 })
  }

  @Test("survives the entry that drops old keys")
  mutating func droppedKeys() throws {
    for number: UInt64 in 2...3 {
      let key = QueueKey(id: number, number: number, publicKey: [1], signature: [1], wrapped: [1])
      rig.start(number * 10, release: 1) { $0.config?.keys = [key] }
    }
    rig.pass(milliseconds: 1_000)
    try rig.failOver()
    #expect(rig.engine.config.keys.count == 2 && rig.listed?.signed != nil)
  }

  @Test(
    "is refused with a flaw", arguments: ["identity", "name", "schema", "size", "unsigned", "cut"])
  mutating func refused(flaw: String) {
    var listing = SimRelease(2).listing()
    switch flaw {
    case "identity": listing.signed?.identity = [2]
    case "name": listing.signed?.record = SkillRecord(name: "acme/erase").encoded()
    case "schema": listing.schemas?.input = [32]
    case "size": listing.schemas?.input = .init(repeating: 32, count: RecordLimits.schemaBytes + 1)
    case "unsigned": listing.signed = nil
    default: break
    }
    let before = rig.reports
    rig.start(20, release: 2) { $0.listing = listing.encoded().dropLast(flaw == "cut" ? 5 : 0) }
    rig.pass(milliseconds: 1_000)
    #expect(rig.closed[20] == (flaw == "size" ? .tooLarge : .badRequest))
    #expect(rig.history == [1] && rig.reports == before)
  }

  @Test("is a bare name for a worker of 0.2.0, and absent for an unlisted skill or a task's queue")
  mutating func unlisted() {
    rig.start(20, release: 1) { $0.listing = SkillListing(unlisted: true).encoded() }
    #expect(rig.reports.last == .unlisted)
    rig.start(30, release: 1) { $0.listing = [] }
    #expect(rig.listed?.name == "acme/echo" && rig.listed?.signed == nil)
    rig.start(40, release: 1) {
      $0.listing = []
      $0.config?.idleSeconds = 60
    }
    #expect(rig.reports.last == .unlisted)
  }

  @Test("counts the healthy workers of each region")
  mutating func regions() {
    rig.start(11, release: 1, region: "us")
    #expect(rig.regions == ["us 1"])
    rig.start(20, release: 1, region: "eu")
    rig.start(30, release: 1, region: "eu")
    rig.pass(milliseconds: 3_000)
    #expect(rig.regions == ["eu 2", "us 1"])
    rig.kill(20)
    rig.pass(milliseconds: 100)
    #expect(rig.regions == ["eu 1", "us 1"])
    rig.renewing = [:]
    rig.pass(milliseconds: 500)
    #expect(rig.regions == [])
  }

  @Test("is not reported for calls and renewals, and once a second for a flapping worker")
  mutating func damped() {
    let before = rig.reports.count
    rig.submit(1)
    rig.answer()
    rig.pass(milliseconds: 12_000)
    #expect(rig.reports.count == before)
    for turn: UInt32 in 0...100 {
      rig.renewing[10] = turn % 2
      rig.pass(milliseconds: 100)
    }
    rig.pass(milliseconds: 1_000)
    #expect(rig.reports.count - before <= 14 && rig.regions == [])
  }

  @Test("is reported only once it is committed")
  mutating func committed() {
    let config = QueueConfig(identity: [1], callers: ["*"], maxAttempts: 1)
    rig.engine.receive(QueueRequest(kind: .configure, config: config), from: 10, at: rig.now)
    rig.engine.receiveTick(at: rig.now)
    #expect(!rig.engine.effects.contains { if case .report = $0 { true } else { false } })
    rig.settle()
    #expect(rig.listed?.callers == ["*"])
  }

  @Test("of a queue that does not exist is reported only on request", arguments: [true, false])
  mutating func missing(isAsked: Bool) {
    rig.engine = QueueEngine(rig.engine.name, firstLease: 0, at: rig.now)
    if isAsked { rig.engine.repeatReport() }
    rig.engine.load(1..<1, at: rig.now)
    rig.pass(milliseconds: 100)
    #expect((rig.reports.last == .unlisted) == isAsked)
  }

  @Test("stays absent after a node of 0.2.0 has written the configuration of an unlisted skill")
  mutating func unlistedAfterRollback() throws {
    rig.start(20, release: 1) { $0.listing = SkillListing(unlisted: true).encoded() }
    rig.log.append((UInt64(rig.log.count + 1), QueueEntry(config: rig.engine.config).encoded()))
    try rig.reload()
    rig.settle()
    #expect(rig.reports.last == .unlisted)
  }
}
