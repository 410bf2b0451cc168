import Loop
import Testing

@Suite("TXT records")
struct TextRecordsTests {
  /// A question for `_did.a.b` and two answers whose names point to it: a text in two pieces, and one of another kind.
  private static let answer: [UInt8] =
    [0x12, 0x34, 0x81, 0x80, 0, 1, 0, 2, 0, 0, 0, 0]
    + [4] + Array("_did".utf8) + [1, 0x61, 1, 0x62, 0, 0, 16, 0, 1]
    + [0xC0, 12, 0, 16, 0, 1, 0, 0, 0, 60, 0, 9, 4] + Array("did=".utf8) + [3] + Array("abc".utf8)
    + [0xC0, 12, 0, 5, 0, 1, 0, 0, 0, 60, 0, 2, 0xC0, 12]

  @Test("A text comes whole, and records of other kinds are passed over")
  func texts() { #expect(TextRecords.read(Self.answer) == ["did=abc"]) }

  @Test("An answer that is cut off anywhere harms nothing")
  func cut() {
    for count in 0..<Self.answer.count {
      #expect(TextRecords.read(Array(Self.answer.prefix(count))).count <= 1)
    }
  }
}
