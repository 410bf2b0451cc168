import Base
import ChannelMessages
import Digest
import Queue
import Testing

@Suite("Who pays for a call", .timeLimit(.minutes(10))) struct CallMeterTests {
  private let acme: TenantID = TenantID(org: "acme")
  private let globex: TenantID = TenantID(org: "globex")

  /// Client 3 is an agent of the partner globex.
  private func makeRig() -> Rig {
    var rig: Rig = Rig()
    rig.engine.meter.isEnabled = true
    rig.configure(callers: ["globex"])
    rig.attach(3, "globex", agent: "bob")
    return rig
  }

  /// Returns each account's new messages and bytes.
  private func charges(_ rig: inout Rig) -> [TenantID: SIMD2<UInt64>] {
    var sums: [TenantID: SIMD2<UInt64>] = [:]
    while let charge = rig.engine.meter.nextCharge() {
      sums[charge.account, default: .zero] &+= [charge.messages, charge.bytes]
    }
    return sums
  }

  private func piece(_ bytes: Int, index: UInt32 = 0, last: Bool = true) -> QueuePiece {
    QueuePiece(index: index, data: [UInt8](repeating: 0, count: bytes), last: last)
  }

  @Test("The caller pays once, and its call is reported only after the commit")
  func callerPays() throws {
    var rig: Rig = makeRig()
    for _ in 0..<2 { rig.submit(1, from: 3) }
    rig.answer { $0.piece = piece(100) }
    let end: UInt64 = try #require(rig.log.last?.sequence)
    let early: FinishedCall? = rig.engine.meter.nextFinished(through: end - 1)
    let call: FinishedCall? = rig.engine.meter.nextFinished(through: end)
    #expect(early == nil && call?.agent == "bob" && call?.outcome == .succeeded)
    #expect(call?.requestBytes == 1 && call?.resultBytes == 100)
    rig.submit(2)
    rig.answer { $0.piece = piece(10) }
    #expect(charges(&rig) == [globex: [2, 101], acme: [2, 11]])
  }

  @Test("A partner pays for a whole result, but not when the host retries its job")
  func largeResult() {
    var rig: Rig = makeRig()
    rig.submit(1, from: 3) { $0.keyed = true }
    for index: UInt32 in 0..<80 {
      rig.answer { $0.piece = piece(256 << 10, index: index, last: false) }
    }
    rig.answer(.reject)
    let whole: SIMD2<UInt64> = SIMD2(2, 1 + 20 << 20)
    #expect(charges(&rig) == [globex: whole])
    #expect(rig.change(.retry(.dead)) == 1)
    rig.answer { $0.piece = piece(1_000) }
    #expect(charges(&rig).isEmpty)
  }

  @Test("Only its own quota stops a partner, whose running call finishes")
  func dailyQuota() {
    var rig: Rig = makeRig()
    rig.engine.meter.exhaustedAccounts = [acme]
    rig.submit(1, from: 3)
    rig.engine.meter.exhaustedAccounts = [globex]
    rig.submit(2, from: 3)
    rig.submit(3)
    rig.answer()
    #expect(rig.endings(3) == ["quota_exceeded"] && rig.leases.map(\.call) == [1, 3])
  }

  @Test("Neither a partner's requests nor its results fill the host's storage")
  func storage() {
    var rig: Rig = makeRig()
    rig.engine.meter.storageLimit = (10_000, true)
    rig.submit(1, from: 3)
    rig.engine.meter.storageLimit = (10_000, false)
    rig.submit(2, from: 3) { $0.piece = piece(11_000) }
    for number: UInt8 in [3, 4] { rig.submit(number, from: 3) { $0.keyed = true } }
    rig.answer { $0.piece = piece(11_000) }
    rig.submit(5)
    #expect(rig.endings(3) == [String](repeating: "quota_exceeded", count: 3))
    #expect(rig.leases.map(\.call) == [3, 5] && rig.engine.facts(at: rig.now).failedJobs == 1)
  }

  @Test("One long result stops at the partner's share, and the host's own result does not")
  func longResult() {
    for (client, endings) in [(UInt64(3), ["quota_exceeded"]), (1, [])] {
      var rig: Rig = makeRig()
      rig.engine.meter.storageLimit = (10_000, false)
      rig.submit(1, from: client) { $0.keyed = true }
      for index: UInt32 in 0..<3 {
        rig.answer { $0.piece = piece(6_000, index: index, last: false) }
      }
      #expect(rig.endings(client) == endings)
    }
  }

  @Test("Near the host's limit, a partner within its share finishes its stored jobs")
  func reserve() {
    var rig: Rig = makeRig()
    rig.engine.meter.storageLimit = (100_000, false)
    for number: UInt8 in [1, 2] { rig.submit(number, from: 3) { $0.keyed = true } }
    rig.engine.meter.storageLimit = (100_000, true)
    for _ in 0..<2 { rig.answer { $0.piece = piece(9_000) } }
    #expect(rig.endings(3).isEmpty && rig.leases.map(\.call) == [1, 2])
    #expect(rig.engine.facts(at: rig.now).failedJobs == 0)
    rig.submit(3, from: 3)
    #expect(rig.endings(3) == ["quota_exceeded"])
  }

  @Test(
    "Beyond its share, a partner's running call stores only a small result, and no other starts")
  func noShare() {
    for (resultBytes, refusals) in [(100, 1), (9_000, 2)] {
      var rig: Rig = makeRig()
      for number: UInt8 in [1, 2] { rig.submit(number, from: 3) { $0.keyed = true } }
      rig.engine.meter.storageLimit = (0, true)
      rig.answer { $0.piece = piece(resultBytes) }
      rig.submit(3)
      #expect(rig.endings(3) == [String](repeating: "quota_exceeded", count: refusals))
      #expect(rig.leases.map(\.call) == [1, 3])
    }
  }
}
