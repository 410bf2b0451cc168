import Json
import JsonSchema
import Seeded

/// A JSON Schema on the first line, and a value on the second.
struct JsonSchemaTarget: FuzzTarget {
  static let name = "json-schema"
  let corpus: [[UInt8]] = [
    (#"{"type":["integer","null"],"minimum":-1.5e3,"multipleOf":0.25}"#, "99999999999999999999"),
    (#"{"pattern":"^(?!\\.)[\\w-.\\S]+(a|\\u00e9)\\1\\p{Letter}.$","maxLength":9}"#, #""xaab!""#),
    (
      #"{"properties":{"a":{"const":1}},"required":["a"],"additionalProperties":false}"#,
      #"{"a":1}"#
    ),
    (#"{"prefixItems":[true],"contains":{"enum":[2]},"unevaluatedItems":false}"#, "[1,2]"),
    (#"{"uniqueItems":true,"items":[{}],"additionalItems":{"maxItems":1}}"#, #"[{"a":1.0},[]]"#),
    (##"{"oneOf":[{"type":"null"},{"type":"array","items":{"$ref":"#"}}]}"##, "[[null],[]]"),
    (##"{"$id":"x://y/z","$ref":"../z#/$defs/a~1%62","$defs":{"a/b":{"not":{}}}}"##, "0"),
    (##"{"$dynamicAnchor":"n","patternProperties":{"^a":{"$dynamicRef":"#n"}}}"##, #"{"a":{}}"#),
    (#"{"if":{"minProperties":1},"then":{"dependencies":{"a":["b"]}},"else":false}"#, #"{"a":0}"#),
  ].map { Array("\($0)\n\($1)".utf8) }
  let words: [[UInt8]] = [
    ##""$ref":"#","##, #""anyOf":[{},false],"#, #""unevaluatedProperties":false,"#,
    #""propertyNames":{"minLength":2},"#, #""exclusiveMinimum":true,"#, "e308", "e-320", "-0.0",
    "9223372036854775807", "(a*)*", "{9999}", "[^", #"\\u"#, #"\\uD83D"#, #"\\p{"#, "[:", "%",
    "../", "2147483648", "4294967296", #""minItems":4294967296,"#, #""maxContains":2147483648,"#,
  ].map { Array($0.utf8) }

  init() {}

  mutating func run(
    _ input: UnsafeRawBufferPointer, origin: Int, _ random: inout SimRandom
  ) throws(Finding) -> Bool {
    let line = input.prefix { $0 != 0x0a }
    let text = String(decoding: line, as: UTF8.self)
    let value = Array(input.dropFirst(line.count + 1))
    guard let schema = try? JsonSchema(text) else { return false }
    _ = schema.check(text: value)
    let violation = schema.check(value)
    guard JsonValue(parsing: value, within: .exact) != nil else { return false }
    let constant = try? JsonSchema(#"{"const":\#(String(decoding: value, as: UTF8.self))}"#)
    try check(constant != nil && constant?.check(value) == nil, "a value differs from itself")
    // Under `not`, a reference would point elsewhere.
    guard !line.contains(UInt8(ascii: "$")), let opposite = try? JsonSchema(#"{"not":\#(text)}"#)
    else {
      return true
    }
    let violations = [violation, opposite.check(value)].compactMap { $0 }
    try check(
      violations.count == 1 || violations.contains { $0.reason.hasPrefix("is too complex") },
      "a schema and its negation agree")
    return true
  }
}
