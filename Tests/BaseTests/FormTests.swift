import Base
import Testing

@Suite("Small forms that many targets share", .timeLimit(.minutes(10))) struct FormTests {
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
