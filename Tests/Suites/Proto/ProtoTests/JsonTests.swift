import Base
import Testing

@testable import Json

@Suite("JSON", .timeLimit(.minutes(10))) struct JsonTests {
  @Test(
    "is written as it was read, without blanks",
    arguments: [
      (#"{"b":1,"a":[true,false,null]}"#, nil), (#" { "b" : -0.5 } "#, #"{"b":-0.5}"#),
      ("9007199254740993", nil), (#""é\u00e9\n\ud83d\ude00\/""#, "\"éé\\u000a😀/\""),
      ("1e2", "100.0"),
      ("[]", nil), ("{}", nil),
    ] as [(String, String?)])
  func roundTrip(text: String, written: String?) throws {
    let value = try JsonReader.read(Array(text.utf8))
    #expect(String(decoding: value.bytes, as: UTF8.self) == written ?? text)
  }

  @Test(
    "is refused with the place and the reason",
    arguments: [
      ("", "line 1, column 1: it ends too soon"),
      ("{\"a\":1,}", "line 1, column 8: there is a comma behind the last entry"),
      ("[\"é\",\n\"é\" 2]", "line 2, column 5: 2 is not expected here"),
      ("{\"a\":1,\"a\":2}", "line 1, column 11: `a` appears twice"),
      ("01", "line 1, column 1: a number begins with 0"),
      ("\"\\ud800\"", "line 1, column 8: \" is not expected here"),
      ("nul", "line 1, column 1: n is not expected here"),
      ("1 1", "line 1, column 3: 1 is not expected here"),
      ("1e999", "line 1, column 1: a number is too large or too long"),
      ("\"a", "line 1, column 3: it ends too soon"),
    ])
  func refused(text: String, why: String) {
    let trouble = #expect(throws: JsonSyntaxError.self) { try JsonReader.read(Array(text.utf8)) }
    #expect(trouble?.description == why)
  }

  @Test("is bounded in depth and number, whatever strangers send")
  func bounds() throws {
    let deep = String(repeating: "[", count: 100_000)
    let trouble = #expect(throws: JsonSyntaxError.self) { try JsonReader.read(Array(deep.utf8)) }
    #expect(trouble?.column == 34)
    let bounds = JsonBounds(values: 3)
    #expect(JsonValue(parsing: Array("[1,2]".utf8), within: bounds) != nil)
    #expect(JsonValue(parsing: Array("[1,2,3]".utf8), within: bounds) == nil)
  }

  @Test("is indented on request, with the escapes that its reader requires")
  func forms() {
    let value = JsonValue.object([
      ("a", .array([.unsigned(.max), .array([])])), ("b\n", .string("<\u{7f}é😀")),
      ("c", .object([])),
    ])
    let quoting = JsonQuoting { $0 == "<" || $0.value > 0xffff }
    #expect(
      String(decoding: value.bytes(quoting, indented: true), as: UTF8.self) == """
        {
          "a": [
            18446744073709551615,
            []
          ],
          "b\\n": "\\u003c\u{7f}é\\ud83d\\ude00",
          "c": {}
        }
        """)
  }

  @Test("gives its parts, and whole numbers however they are written")
  func parts() throws {
    let value = try #require(JsonValue(parsing: Array(#"{"n":3.0,"t":"x","l":[1]}"#.utf8)))
    #expect(value["n"]?.whole == 3)
    #expect(value["t"]?.text == "x")
    #expect(value["l"]?.items == [.integer(1)])
    #expect(value["m"] == nil)
    #expect(value["t"]?["t"] == nil)
  }
}
