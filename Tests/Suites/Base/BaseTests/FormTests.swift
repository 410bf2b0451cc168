import Base
import Testing

@Suite("Small forms that many targets share", .timeLimit(.minutes(10))) struct FormTests {
  @Test(
    "Days and dates are converted both ways",
    arguments: [
      (0, "1970-01-01"), (-1, "1969-12-31"), (11_016, "2000-02-29"), (47_541, "2100-03-01"),
    ])
  func dates(days: Int, text: String) {
    let date = CivilDate(daysSince1970: days)
    #expect(date.text == text && date.daysSince1970 == days)
  }

  @Test("A binary search finds every place, and the end", arguments: 3...9)
  func search(wanted: Int) {
    #expect((3..<9).partitionPoint { $0 >= wanted } == wanted)
  }

  @Test("What is due comes by its time, then in the order in which it was set")
  func due() {
    var heap = DueHeap<Int>()
    for number in 0..<50 { heap.set(Instant(nanoseconds: Int64(number * 7 % 10)), number) }
    var taken: [Int] = []
    while let number = heap.take(Instant(nanoseconds: 8)) { taken.append(number) }
    #expect(taken == (0...8).flatMap { time in (0..<50).filter { $0 * 7 % 10 == time } })
    #expect(heap.next == Instant(nanoseconds: 9))
  }

  @Test("A DER element is read as it was written", arguments: [0, 0x7f, 0x80, 0xff, 0x100, 0xffff])
  func der(count: Int) throws {
    let content = [UInt8](repeating: 7, count: count)
    let bytes = DerElement.encode(DerElement.octetString, content)
    var rest = (bytes + [9])[...]
    let read = DerElement(DerElement.octetString, from: &rest)
    let element = try #require(read)
    #expect(Array(element.content) == content && Array(element.whole) == bytes && rest == [9])
  }

  @Test(
    "A DER element of another tag, cut short or of indefinite length is refused",
    arguments: [[], [4], [5, 0], [4, 2, 1], [4, 0x80, 0, 0], [4, 0x82, 1], [4, 0x83, 0, 0, 0]]
      as [[UInt8]])
  func badDer(bytes: [UInt8]) {
    var rest = bytes[...]
    let read = DerElement(DerElement.octetString, from: &rest)
    #expect(read == nil && Array(rest) == bytes)
  }
}
