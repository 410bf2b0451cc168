import Ring
import Seeded
import Testing

@Suite("Values by slot", .timeLimit(.minutes(1))) struct SlotTableTests {
  @Test("behave as a dictionary through insertions, changes and removals")
  func model() {
    var random = SimRandom(seed: 7)
    var table = SlotTable<[Int]>()
    var model = [UInt16: [Int]]()
    for step in 0..<2_000 {
      let slot = random.below(20) == 0 ? UInt16.max : UInt16(random.below(30))
      switch random.below(3) {
      case 0:
        table[slot] = [step]
        model[slot] = [step]
      case 1:
        table[slot] = nil
        model[slot] = nil
      default:
        table[slot]?.append(step)
        model[slot]?.append(step)
      }
      #expect(table[slot] == model[slot] && table.count == model.count)
      #expect(Dictionary(uniqueKeysWithValues: table.map { ($0.key, $0.value) }) == model)
    }
  }

  @Test("are equal whatever the order in which they came")
  func equality() {
    var (one, other): (SlotTable<Int>, SlotTable<Int>) = (
      [1: 10, 2: 20], [4_000: 1, 2: 20, 1: 10]
    )
    #expect(one != other)
    other[4_000] = nil
    #expect(one == other && one.hashValue == other.hashValue)
    one[2] = 21
    #expect(one != other)
  }
}
