import Base
import ChannelMessages
import Codec
import Json
import PeerCatalog
import Seeded
import SkillItems
import SkillRecords
import Testing
import Trust
import TrustMessages

/// The cluster `host` exports, and this one imports. Pages cross as JSON.
///
/// A peer's skills carry its suffix.
@Suite("Exports carry their skills' records to a peer", .timeLimit(.minutes(10)))
struct PeerCatalogTests {
  private var exports: [String: TrustExport] = [:]
  private var catalogue: [String: CatalogueItem] = [:]
  private var revoked: [String] = []
  private var feed = ExportFeed(epoch: 1)
  private var imports = PeerImports(of: "host", at: .zero)
  private var now = Instant.zero

  private static func item(_ skill: String, text: String = "") -> CatalogueItem {
    let schema = Array("{}".utf8)
    let record = SkillRecord(
      name: skill, description: text, inputDigest: SkillSchemas.digest(of: schema))
    let entry = CatalogueEntry(
      name: skill,
      signed: SignedSkillRecord(record: record.encoded(), identity: [1], signature: [2]),
      regions: [RegionWorkers(region: "eu", workers: 2)], callers: ["neighbour"])
    return CatalogueItem(entry: entry, schemas: SkillSchemas(input: schema))
  }

  private var items: [CatalogueItem] {
    imports.items(at: now).sorted { $0.entry?.name ?? "" < $1.entry?.name ?? "" }
  }
  private var names: [String] { items.compactMap(\.entry?.name) }

  private mutating func offer(_ skills: String..., to callers: [String] = []) {
    for skill in skills {
      exports[skill] = TrustExport(skill: skill, callers: callers)
      catalogue[skill] = Self.item(skill)
    }
  }

  @discardableResult private mutating func poll(bytes: Int = .max, space: Int = .max) throws
    -> TrustCatalogPage
  {
    let offers = exports.keys.sorted().map { TrustOffer(export: exports[$0]) }
    let all = TrustCatalogPage(offers: offers, revoked: TrustNames(names: revoked))
    feed.receive(all) { [catalogue] in catalogue[$0].map { StoredItem($0) } }
    let sent = feed.page(since: imports.cursor, bytes: bytes).json.bytes
    let page = try TrustCatalogPage(json: sent, of: "host")
    _ = try imports.receive(page, mostBytes: space, at: now)
    return page
  }

  @Test("The record crosses unchanged, and the skill's callers at home do not")
  mutating func records() throws {
    offer("acme/x", to: ["globex"])
    catalogue["acme/private"] = Self.item("acme/private")
    let sent = try CatalogueItem(decoding: poll().offers[0].item)
    #expect(sent.entry?.callers == [])
    var expected = Self.item("acme/x")
    expected.entry?.name = "acme/x@host"
    expected.entry?.callers = ["globex"]
    #expect(items == [expected])
  }

  @Test("Records beyond the importer's space are left out, and come when they fit")
  mutating func space() throws {
    offer("acme/x")
    try poll()
    let one = imports.recordBytes
    offer("acme/y")
    try poll(space: one)
    #expect(items.map { $0.entry?.signed != nil } == [true, false])
    #expect(imports.omittedCount == 1 && imports.recordBytes == one)
    #expect(try poll(space: one).offers.isEmpty)
    exports["acme/x"] = nil
    try poll(space: one)
    try poll(space: one)
    #expect(items.map { $0.entry?.signed != nil } == [true])
    #expect(imports.omittedCount == 0 && imports.recordBytes == one)
  }

  @Test("An idle peer causes no import") mutating func idle() throws {
    offer("acme/x")
    try poll()
    var versions = [imports.version(at: now)]
    try poll()
    #expect(versions == [imports.version(at: now)])
    #expect(
      ImportRound(["host": imports], imported: names, unchanged: ["host"], at: now).isFinished)
    revoked = ["globex"]
    try poll()
    versions.append(imports.version(at: now))
    exports = [:]
    try poll()
    versions += [imports.version(at: now), imports.version(at: now + .minutes(60))]
    #expect(Set(versions).count == 4)
  }

  @Test("A poll transfers only changes") mutating func changes() throws {
    offer("acme/x", "acme/y")
    let idle = TrustCatalogPage(peer: "host", cursor: try poll().cursor)
    catalogue["acme/x"]?.entry?.callers = ["*"]
    #expect(try poll() == idle)
    catalogue["acme/y"]?.entry?.regions = []
    #expect(try poll().offers.map(\.export?.skill) == ["acme/y"])
    exports["acme/y"] = nil
    #expect(try poll().offers.isEmpty)
    #expect(names == ["acme/x@host"])
  }

  @Test("An export is listed while its skill is, also one without a record or workers")
  mutating func unlisted() throws {
    offer("acme/x", "acme/y")
    try poll()
    catalogue = ["acme/y": CatalogueItem(entry: CatalogueEntry(name: "acme/y"))]
    try poll()
    #expect(names == ["acme/y@host"] && imports.exports.count == 2)
    #expect(!imports.keeps("acme/x@host", at: now))
  }

  @Test("An item denies the revoked guests among its callers, whole tenants first")
  mutating func denied() throws {
    offer("acme/all")
    offer("acme/some", to: ["globex"])
    try poll()
    revoked = ["hooli", "globex/eve"]
    try poll()
    #expect(items.map(\.denied) == [revoked, ["globex/eve"]])
    revoked = (0..<20).map { "globex/\($0)" + String(repeating: "a", count: 1_000) } + ["hooli"]
    try poll()
    #expect(items[0].denied.first == "hooli" && items[0].denied.count == 9)
    revoked = []
    try poll()
    #expect(items.map(\.denied) == [[], []])
  }

  @Test("The revoked names in all of a peer's items are bounded together")
  mutating func deniedTotal() throws {
    revoked = (0..<20).map { "globex/\($0)" + String(repeating: "a", count: 1_000) } + ["hooli"]
    offer("acme/x")
    try poll()
    for number in 0..<300 { offer("acme/s\(number)") }
    #expect(try poll().revoked == nil)
    let sizes = items.map { CatalogueItem(denied: $0.denied).encodedSize }
    #expect(sizes.reduce(0, +) <= PeerCatalogLimits.deniedBytesOfPeer && Set(sizes).count == 1)
    #expect(items[0].denied.first == "hooli")
  }

  @Test("A repeated list of revoked guests rebuilds no item, and another spelling does")
  mutating func repeatedRevocations() throws {
    offer("acme/x", to: ["globex"])
    revoked = ["globex/\u{e9}"]
    var page = try poll()
    page.offers = []
    let before = items[0].denied
    _ = try imports.receive(page, at: now)
    let sharesStorage = before.withUnsafeBufferPointer { old in
      items[0].denied.withUnsafeBufferPointer { $0.baseAddress == old.baseAddress }
    }
    #expect(sharesStorage)
    revoked = ["globex/e\u{301}"]
    try poll()
    #expect(Array(items[0].denied[0].utf8) == Array(revoked[0].utf8))
  }

  @Test("A poll ends at a page without offers") mutating func emptyPage() throws {
    offer("acme/x", "acme/y")
    var page = try poll(bytes: 1)
    #expect(imports.hasMore)
    page.offers = []
    _ = try imports.receive(page, at: now)
    #expect(!imports.hasMore)
  }

  @Test("A page ends with the offer that fills it") mutating func largePage() throws {
    offer("acme/x", "acme/y")
    var page = try poll()
    page.offers[0].item = [UInt8](repeating: 0, count: PeerCatalogLimits.pageBytes)
    let fault = #expect(throws: Fault.self) { try imports.receive(page, at: now) }
    #expect(fault?.code == .tooLarge && names.count == 2)
    page.offers.reverse()
    let invalid = try imports.receive(page, at: now)
    #expect(invalid.map(\.why.code) == [.tooLarge] && names == ["acme/y@host"])
  }

  @Test("A peer has two polls in flight") func pollsInFlight() throws {
    var polls = PeerRequests(limit: PeerCatalogLimits.polls)
    for peer in ["a", "a", "b"] { try polls.begin(for: peer) }
    let fault = #expect(throws: Fault.self) { try polls.begin(for: "a") }
    #expect(fault?.code == .rateLimited)
    polls.end(for: "a")
    try polls.begin(for: "a")
  }

  @Test("Changed and removed records are indexed in batches") mutating func batches() throws {
    for skill in (0..<12).map({ "acme/s\($0)" }) {
      offer(skill)
      catalogue[skill] = Self.item(skill, text: String(repeating: "a", count: 8_192))
    }
    try poll()
    var shown: [String: CatalogueItem] = [:]
    for (peers, expected) in [
      (["host": imports], [8, 4]), (["host": imports], [12]), ([:], [8, 4]),
    ] {
      var round = ImportRound(peers, imported: Array(shown.keys), at: now)
      var counts: [Int] = []
      while !round.isFinished {
        let batch = round.nextBatch { shown[$0] }
        for (name, item) in batch { shown[name] = item }
        counts.append(batch.count)
      }
      #expect(counts == expected && shown.count == 12 * peers.count)
    }
  }

  @Test("Two refusals, a suspension or long silence hide a peer's skills")
  mutating func hidden() throws {
    offer("acme/x")
    try poll()
    imports.receiveRefusal()
    #expect(names.count == 1)
    imports.receiveRefusal()
    #expect(names.isEmpty && !imports.keeps("acme/x@host", at: now))
    try poll()
    now = now + .seconds(89)
    #expect(names.count == 1)
    now = now + .seconds(1)
    #expect(names.isEmpty)
    try poll()
    imports.isSuspended = true
    #expect(names.isEmpty)
  }

  @Test("After a failover, imports stay until the peer has answered for them")
  mutating func failover() throws {
    offer("acme/x", "acme/y")
    catalogue["acme/y"] = nil
    #expect(imports.keeps("acme/gone@host", at: now))
    #expect(!imports.keeps("acme/x@host", at: now + .seconds(90)))
    try poll(bytes: 1)
    #expect(imports.keeps("acme/y@host", at: now) && !imports.keeps("acme/gone@host", at: now))
    try poll(bytes: 1)
    #expect(!imports.keeps("acme/y@host", at: now))
  }

  @Test("The exports of version 0.2.0 are entries without a record")
  mutating func olderPeer() throws {
    offer("acme/x", "acme/y")
    revoked = ["hooli"]
    try poll()
    let text = #"{"exports":[{"skill":"acme/x","description":"Old","tags":{"a":"b"}}]}"#
    _ = try imports.receive(TrustCatalogPage(json: Array(text.utf8), of: "host"), at: now)
    let entry = CatalogueEntry(
      name: "acme/x@host", callers: ["*"], exportDescription: "Old", exportTags: ["a": "b"])
    #expect(items == [CatalogueItem(entry: entry)])
    #expect(try poll().offers.count == 2)
  }

  @Test("An invalid item hides its own skill only") mutating func invalidItems() throws {
    let damages: [(inout CatalogueItem) -> Void] = [
      { $0 = Self.item("acme/other") },
      { $0 = Self.item("acme/x", text: String(repeating: "a", count: 9_000)) },
      { $0.schemas?.input = [1] },
      { $0.entry?.signed = nil },
      { $0.entry?.regions.append(RegionWorkers(region: "eu", workers: 1)) },
      { $0.entry?.regions[0].region = "\u{1b}[2J" },
      { $0.entry?.regions = (0...64).map { RegionWorkers(region: "r\($0)", workers: 1) } },
    ]
    for damage in damages {
      offer("acme/x", "acme/y")
      try poll()
      damage(&catalogue["acme/x"]!)
      try poll()
      #expect(names == ["acme/y@host"])
    }
  }

  @Test("A peer's item chooses neither its name nor its callers")
  mutating func claims() throws {
    var item = Self.item("acme/x")
    item.entry?.name = "acme/x@third"
    let offer = TrustOffer(
      export: TrustExport(skill: "acme/x", callers: ["a"]), item: item.encoded())
    let page = TrustCatalogPage(offers: [offer], cursor: "1", skills: TrustNames(names: ["acme/x"]))
    _ = try imports.receive(page, at: now)
    #expect(names == ["acme/x@host"] && items[0].entry?.callers == ["a"])
  }

  @Test("Pages do not add up to more exports than the peer has named") mutating func tooMany()
    throws
  {
    offer("acme/x")
    try poll()
    let offers = [TrustOffer(export: TrustExport(skill: "acme/y"))]
    #expect(throws: Fault.self) {
      try imports.receive(TrustCatalogPage(offers: offers, cursor: "1"), at: now)
    }
    #expect(imports.exports.count == 1 && imports.cursor.isEmpty)
  }

  @Test("An export of the largest size is read, although the peer's name is longer than ours")
  func largestExport() throws {
    var export = TrustExport(skill: "a/b", peer: "c")
    export.description = String(repeating: "a", count: TrustLimits.recordBytes - 11)
    try export.check()
    let sent = TrustCatalogPage(offers: [TrustOffer(export: export)]).json.bytes
    #expect(try TrustCatalogPage(json: sent, of: "host").offers.count == 1)
  }

  @Test(
    "A malformed page is refused",
    arguments: [
      #"[],"cursor":"1&schemas=a/b""#, #"[],"skills":["a/b@third"]"#, #"[],"skills":7"#,
      #"[],"revoked":["*"]"#, #"[{"skill":"a/b","item":"?"}]"#,
      #"[{"skill":"a/b","callers":["*"]}]"#,
    ])
  func malformed(rest: String) {
    #expect(throws: Fault.self) {
      try TrustCatalogPage(json: Array(#"{"exports":\#(rest)}"#.utf8), of: "host")
    }
  }

  @Test("Imports converge through small pages, lost answers and restarts", arguments: 1...8)
  mutating func converges(seed: Int) throws {
    var random = SimRandom(seed: UInt64(seed))
    for step in 2..<200 {
      let skill = "acme/s\(random.next() % 6)"
      switch random.next() % 10 {
      case 0...2: offer(skill, to: step % 2 == 0 ? [] : ["globex"])
      case 3: exports[skill] = nil
      case 4: catalogue[skill] = step % 2 == 0 ? nil : Self.item(skill, text: "\(step)")
      case 5: revoked = ["globex/\(step)"]
      case 6: feed = ExportFeed(epoch: UInt64(step))
      case 7:
        let before = imports
        try poll()
        imports = before
      default: try poll(bytes: 1)
      }
      guard step % 20 == 0 else { continue }
      while try poll(bytes: 1).hasMore {}
      let skills = exports.keys.filter { catalogue[$0] != nil }.sorted()
      try #require(names == skills.map { $0 + "@host" })
      for (skill, item) in zip(skills, items) {
        #expect(item.entry?.signed == catalogue[skill]?.entry?.signed && item.denied == revoked)
        #expect((item.entry?.callers == ["*"]) == exports[skill]?.callers.isEmpty)
      }
    }
  }
}
