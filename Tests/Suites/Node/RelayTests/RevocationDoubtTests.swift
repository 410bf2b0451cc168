import Base
import Engine
import SlotStore
import Testing

@Suite("The warning about lost revocations") struct RevocationDoubtTests {
  private func day(_ number: Int64) -> Instant { Instant.zero + .seconds(number * 86_400) }
  private func loss(_ base: UInt64, on number: Int64) -> SlotLossRow {
    SlotLossRow(base: base * Limits.lossStride, wall: day(number), why: "")
  }

  @Test("keeps its earliest time, until 30 days after the last loss")
  func widens() {
    var doubt = RevocationDoubt()
    doubt.warn(of: loss(1, on: 10), since: day(5), at: day(10))
    doubt.warn(of: loss(2, on: 20), since: day(15), at: day(20))
    #expect(doubt.repeatSince(at: day(49)) == day(5))
    #expect(doubt.repeatSince(at: day(51)) == nil)
    doubt.warn(of: loss(3, on: 60), since: day(55), at: day(60))
    #expect(doubt.repeatSince(at: day(60)) == day(55))
  }

  @Test("is confirmed for no loss with a higher base or a later time")
  func confirmed() {
    var doubt = RevocationDoubt()
    doubt.warn(of: loss(1, on: 10), since: day(5), at: day(10))
    doubt.confirm(highestBase: 0, at: day(9))
    #expect(doubt.repeatSince(at: day(11)) == nil)
    let open = [loss(1, on: 10), loss(2, on: 8), loss(1, on: 11)].map {
      doubt.isOpen($0, at: day(11))
    }
    #expect(open == [false, true, true])
  }
}
