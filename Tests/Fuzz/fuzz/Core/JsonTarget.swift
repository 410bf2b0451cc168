import Json
import Seeded

/// JSON of strangers: MCP's messages, calls over ANP.
struct JsonTarget: FuzzTarget {
  static let name = "json"
  static let wantedShare = 50_000
  let corpus: [[UInt8]] = [
    #"{"a":[1,-2.5e3,true,false,null,"x"],"b":{"c":{}}}"#, #" [ ] "#, "-0.0", "9223372036854775808",
    #""\"\\\/\b\f\n\r\t\u00e9\ud83d\ude42""#, #"{"é":"日本語","":""}"#,
    String(repeating: "[", count: 32) + String(repeating: "]", count: 32),
  ].map { Array($0.utf8) }
  let words: [[UInt8]] = [
    "\\ud83d\\ude42", "\\ud800", "null", "true", "false", "1e308", "1e-400", "\"\":", ",", ":", "{",
    "}",
    "[", "]", "\"", "\\", "\t",
  ].map { Array($0.utf8) }

  init() {}

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    guard let value = JsonValue(parsing: Array(input)) else { return false }
    let written = value.bytes
    try check(written.allSatisfy { $0 >= 0x20 }, "more than one line")
    try check(JsonValue(parsing: written) == value, "a value that changes when it is written again")
    return true
  }
}
