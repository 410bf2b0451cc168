import Base
import Testing

@testable import Ring

extension RingLedger {
  /// Three nodes of this version on 16 slots.
  fileprivate init(version: ClusterVersion) throws {
    self.init(current: RingMap(slotBits: 4))
    lowestVersion = version
    try stage((1...3).map { RingNode(id: NodeID($0), name: "n\($0)") })
    try apply(version: 0)
  }

  /// Gives slot 0 to its first follower.
  fileprivate mutating func changeOwner(_ cause: OwnerChange) {
    transfer([0: current.placement(of: 0).followers[0]], cause: cause)
  }

  /// Makes the change as version 0.2.0 does: it rewrites the map's row, and leaves that of the annex.
  fileprivate mutating func changeOwnerWithoutRecord(_ cause: OwnerChange) throws {
    var old = RingLedger(current: try RingMap(current.encoded))
    old.changeOwner(cause)
    receive(try RingMap(old.current.encoded, annex: current.encodedAnnex))
  }
}

@Suite("The causes of owner changes") struct OwnerChangeTests {
  private static let loss = OwnerChange.uncleanElection(base: 1 << 40)

  @Test("Any three changes, by either version, read right from every earlier epoch")
  func sleepers() throws {
    let kinds: [(OwnerChange, Succession)] = [
      (.handOver, .handedOver), (.cleanElection, .clean), (Self.loss, .unclean),
    ]
    let first = try RingLedger(version: .elections)
    for code in 0..<216 {
      var ledger = first
      var steps: [(from: UInt64, reads: Succession)] = []
      for digit in [code % 6, code / 6 % 6, code / 36] {
        let (cause, reads) = kinds[digit % 3]
        let isRecorded = digit < 3
        steps.append((ledger.current.epoch(of: 0), isRecorded ? reads : .unknown))
        if isRecorded {
          ledger.changeOwner(cause)
        } else {
          try ledger.changeOwnerWithoutRecord(cause)
        }
        #expect(ledger.current.lastChange(of: 0) == (isRecorded ? cause : nil))
      }
      let map = try RingMap(ledger.current.encoded, annex: ledger.current.encodedAnnex)
      #expect(map == ledger.current)
      for (at, step) in steps.enumerated() {
        #expect(map.succession(of: 0, since: step.from) == steps[at...].map(\.reads).max())
      }
      #expect(map.succession(of: 0, since: map.epoch(of: 0)) == .unchanged)
      #expect(map.highestBase == (steps.contains { $0.reads == .unclean } ? 1 << 40 : 0))
    }
  }

  @Test(
    "Changes that add up to three epochs do not pass for a clean election",
    arguments: [[.handOver, loss], [loss, .handOver], [.handOver, .handOver, .handOver]],
    [true, false])
  func sameIncrement(causes: [OwnerChange], isLastRecorded: Bool) throws {
    var ledger = try RingLedger(version: .elections)
    for cause in causes.dropLast() { ledger.changeOwner(cause) }
    let last = try #require(causes.last)
    if isLastRecorded {
      ledger.changeOwner(last)
    } else {
      try ledger.changeOwnerWithoutRecord(last)
    }
    #expect(ledger.current.epoch(of: 0) == 4)
    #expect(!ledger.current.isCleanElection(of: 0, after: 1))
  }

  @Test("A failover by either version is a clean election") func failover() throws {
    var ledger = try RingLedger(version: .elections)
    ledger.changeOwner(.cleanElection)
    #expect(ledger.current.isCleanElection(of: 0, after: 1))
    try ledger.changeOwnerWithoutRecord(.cleanElection)
    #expect(ledger.current.isCleanElection(of: 0, after: 4))
    #expect(!ledger.current.isCleanElection(of: 0, after: 1))
  }

  @Test("Two hand-overs take nothing from the first owner") func taken() throws {
    var ledger = try RingLedger(version: .elections)
    let before = ledger.current
    for _ in 0..<2 { ledger.changeOwner(.handOver) }
    let owner = before.owner(of: 0)
    #expect(ledger.current.slots(takenFrom: owner, since: before).isEmpty)
    #expect(try RingMap(ledger.current.encoded).slots(takenFrom: owner, since: before) == [0])
  }

  @Test("Plans and moves record their causes") func planned() throws {
    var ledger = try RingLedger(version: .elections)
    #expect(ledger.current.lastChange(of: 0) == .firstOwner)
    ledger.changeOwner(.cleanElection)
    ledger.receive(try ledger.current.finishing(0, attempt: ledger.current.revision))
    #expect(ledger.current.lastChange(of: 0) == .handOver)
    var owner = try #require(ledger.current.node(ledger.current.owner(of: 0)))
    owner.state = .gone
    try ledger.stage(owner)
    try ledger.apply(version: 1, allowingLoss: true)
    #expect(ledger.current.lastChange(of: 0) == .uncleanElection(base: 0))
    #expect(ledger.current.epoch(of: 0) == 6)
  }

  @Test("An owner that wins keeps its followers, also during a move") func sameOwner() throws {
    var ledger = try RingLedger(version: .elections)
    for _ in 0..<2 {
      let before = ledger.current[0]
      ledger.transfer([0: before.owner], cause: Self.loss)
      #expect(ledger.current[0].placement == before.placement)
      #expect(ledger.current[0].move?.target == before.move?.target)
      ledger.changeOwner(.cleanElection)
    }
  }

  @Test("A node whose map has lost its annex needs the whole map") func differences() throws {
    var ledger = try RingLedger(version: .elections)
    let old = ledger.current
    ledger.changeOwner(Self.loss)
    let change = ledger.current.encodedChanges(since: old)
    let annex = ledger.current.encodedAnnexChanges(since: old)
    #expect(try old.applying(change, annex: annex) == ledger.current)
    let bare = try RingMap(old.encoded)
    #expect(throws: RingCodecError.otherBase) { try bare.applying(change, annex: annex) }
    #expect(try bare.applying(change).encoded == ledger.current.encoded)
    let relayed = try old.applying(change, annex: [])
    #expect(relayed.lastChange(of: 0) == nil && relayed.lastChange(of: 1) == .firstOwner)
    #expect(relayed.clusterVersion == .unrecorded)
  }

  @Test("A damaged annex is refused, and that of another map is ignored") func misfit() throws {
    var ledger = try RingLedger(version: .elections)
    let old = ledger.current.encoded
    ledger.changeOwner(Self.loss)
    let annex = ledger.current.encodedAnnex
    #expect(try RingMap(old, annex: annex) == RingMap(old))
    #expect(try RingMap(old, annex: RingMap(slotBits: 5).encodedAnnex) == RingMap(old))
    for at in annex.indices {
      var bad = annex
      bad[at] ^= 1
      #expect(throws: RingCodecError.damaged) { try RingMap(ledger.current.encoded, annex: bad) }
    }
  }
}

@Suite("The cluster version") struct ClusterVersionTests {
  @Test("Releases are ordered by their numbers") func order() {
    let versions = ["0.2.9", "0.3.0-rc1", "0.10.0", "1.0"].map(ClusterVersion.init(release:))
    #expect(versions.sorted().map(\.description) == ["0.2", "0.3", "0.10", "1.0"])
    for text in ["", "3", "x.3", ".3.0", "70000.0"] {
      #expect(ClusterVersion(release: text) == .unrecorded)
    }
  }

  @Test("It rises after the last upgrade, and falls when an older node starts") func follows()
    throws
  {
    var ledger = try RingLedger(version: ClusterVersion(release: "0.2.0"))
    #expect(ledger.current.clusterVersion == .unrecorded && !ledger.hasOutdatedClusterVersion)
    let before = ledger.current
    ledger.lowestVersion = .elections
    ledger.followVersions(since: before)
    #expect(ledger.current == before && ledger.hasOutdatedClusterVersion)
    ledger.updateClusterVersion()
    #expect(ledger.current.clusterVersion == .elections)
    ledger.lowestVersion = ClusterVersion(release: "0.2.0")
    ledger.followVersions(since: ledger.current)
    #expect(ledger.current.clusterVersion == .unrecorded)
    #expect(ledger.current.revision == before.revision + 2)
    #expect(ledger.current.version == before.version)
  }

  @Test("A change by version 0.2.0 voids it") func rewritten() throws {
    var ledger = try RingLedger(version: .elections)
    #expect(ledger.current.clusterVersion == .elections)
    try ledger.changeOwnerWithoutRecord(.handOver)
    #expect(ledger.current.clusterVersion == .unrecorded)
  }
}
