import Base
import Http
import Testing

@Suite("Header fields", .timeLimit(.minutes(10))) struct HeaderFieldsTests {
  @Test("What goes in comes out, in order and the first of two; a copy stays as it was")
  func fields() {
    var fields = HeaderFields([(":path", "/t.T/Echo"), ("a", ""), ("x", "1"), ("x", "2")])
    let copy = fields
    #expect(fields.count == 4)
    // RFC 9113 section 6.5.2: names, values and 32 for each.
    #expect(fields.listBytes == 14 + 1 + 2 + 2 + 4 * 32)
    fields.append("late", String(repeating: "v", count: 10_000))
    for i in 0..<100 { fields.append("n\(i)", "v\(i)") }
    #expect(fields["x"] == "1")
    #expect(fields.all("x") == ["1", "2"])
    #expect(fields["a"] == "")
    #expect(fields["b"] == nil)
    #expect(fields["n99"] == "v99")
    #expect(fields["late"]?.utf8.count == 10_000)
    #expect(fields.withValue(of: ":path") { $0.count } == 9)
    #expect(fields.withValue(of: "a") { $0.count } == 0)
    #expect(fields.withValue(of: "pat") { $0.count } == nil)
    #expect(fields.contains("late") && !copy.contains("late"))
    #expect(copy.list.map(\.name) == [":path", "a", "x", "x"])
    #expect(copy.list.map(\.value) == ["/t.T/Echo", "", "1", "2"])
    fields.removeAll()
    #expect(fields.count == 0 && fields.listBytes == 0 && fields["x"] == nil)
    fields.append("again", "1")
    #expect(fields["again"] == "1" && copy.count == 4)
  }
}
