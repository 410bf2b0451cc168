import JsonSchema
import Testing

@Suite struct JsonSchemaTests {
  private static let tooComplex = "is too complex to check against the schema"
  /// In the shape that pydantic generates: definitions, an optional field, and a tagged union.
  private static let order = ##"""
    {"type": "object", "additionalProperties": false,
     "properties": {
       "items": {"type": "array", "items": {"$ref": "#/$defs/Item"}, "minItems": 1},
       "gift": {"anyOf": [{"type": "null"}, {"$ref": "#/$defs/Item"}]},
       "count": {"type": "integer", "maximum": 9007199254740992},
       "payment": {"oneOf": [
         {"properties": {"kind": {"const": "card"}}, "required": ["number", "kind"]},
         {"properties": {"kind": {"const": "bank"}}, "required": ["iban", "kind"]}]}},
     "$defs": {"Item": {"type": "object", "required": ["price"],
       "properties": {"price": {"type": "number", "minimum": 0, "multipleOf": 0.01}}}}}
    """##

  private func check(_ schema: String, _ json: String) throws -> SchemaViolation? {
    try JsonSchema(schema).check(Array(json.utf8))
  }

  private func schema(pattern: String) -> String {
    #"{"pattern": "\#(pattern.replacing("\\", with: "\\\\"))"}"#
  }

  @Test(
    "A violation names the field, and never its value",
    arguments: [
      (#"{"items": [{"price": 19.99}], "gift": null, "count": 2.0}"#, ""),
      ("[]", "the value must be an object, not an array"),
      (#"{"items": [{"price": 1}, {}]}"#, "items[1].price is required"),
      (#"{"items": [{"price": "secret"}]}"#, "items[0].price must be a number, not a string"),
      (#"{"items": []}"#, "items must have at least 1 item"),
      (#"{"gift": {"price": -1}}"#, "gift.price must be at least 0"),
      (#"{"gift": {"price": 0.001}}"#, "gift.price must be a multiple of 0.01"),
      (#"{"gift": true}"#, "gift must be null or an object, not a boolean"),
      (#"{"count": 1.5}"#, "count must be an integer, not a fraction"),
      (#"{"count": 9007199254740993}"#, "count must be at most 9007199254740992"),
      (#"{"payment": {"kind": "bank"}}"#, "payment.iban is required"),
      (#"{"payment": {"kind": "cash"}}"#, #"payment.kind must be one of "card", "bank""#),
      (#"{"a.b\n": 1}"#, #"["a.b\u000a"] is not allowed"#),
    ])
  func violation(json: String, expected: String) throws {
    #expect(try check(Self.order, json)?.description ?? "" == expected)
  }

  @Test(
    "A schema that cannot be enforced is refused with its location",
    arguments: [
      ("", "the schema is not JSON"),
      ("[]", "the schema must be an object"),
      (#"{"properties": {"a/b": {"type": "int"}}}"#, "#/properties/a~1b/type must be"),
      (#"{"properties": {"a": "string"}}"#, "#/properties/a must be an object"),
      (#"{"required": true}"#, "#/required must be an array"),
      (#"{"minLength": -1}"#, "#/minLength must be"),
      (#"{"multipleOf": 0}"#, "#/multipleOf must be"),
      (#"{"anyOf": []}"#, "#/anyOf must have"),
      (#"{"pattern": "("}"#, "#/pattern is not a usable"),
      (#"{"$ref": "other.json"}"#, "#/$ref refers to another document"),
      (##"{"$ref": "#/$defs/a"}"##, ##"#/$ref refers to "#/$defs/a", which is missing"##),
      (##"{"allOf": [{"$ref": "#"}]}"##, "the schema is reached by an endless loop"),
      (##"{"$recursiveRef": "#"}"##, "#/$recursiveRef is not supported"),
      (#"{"$schema": "urn:mine"}"#, "#/$schema names an unknown dialect"),
    ])
  func refusal(schema: String, start: String) {
    let error = #expect(throws: SchemaError.self) { try JsonSchema(schema) }
    #expect(error?.description.hasPrefix(start) == true, "\(error?.description ?? "")")
  }

  @Test("Text is a string, and a schema may begin with a byte order mark")
  func text() throws {
    let schema = try JsonSchema("\u{feff}{\"type\": \"string\",\r\n\"maxLength\": 2}")
    #expect(schema.check(text: Array("\"🙂".utf8)) == nil)
    #expect(schema.check(text: Array("123".utf8))?.reason == "must have at most 2 characters")
    #expect(schema.check(text: [0xff])?.reason == "is not UTF-8")
  }

  @Test(
    "JSON that parsers read differently fits nothing", arguments: [#"{"a":1,"a":2}"#, "NaN", "1 2"])
  func ambiguous(json: String) throws { #expect(try check("true", json) != nil) }

  @Test(
    "Patterns have the meaning of ECMA-262",
    arguments: [
      (#"^(?!\.)[\w-.]+$"#, "a-b.c", ".a"), ("^a$", "a", "a\n"), ("^.$", "🙂", "\r"),
      (#"^[^\S\n]$"#, "\u{a0}", "\n"), (#"^\uD83D\uDE42\u{41}$"#, "🙂A", "A"),
      (#"^\p{Script=Greek}$"#, "α", "a"), (#"^(a|b)\1$"#, "bb", "ab"), ("^[^][[]$", "\n[", "["),
      ("(?is)^a.$", "A\n", "b\n"), (#"^a\0b$"#, "a\0b", "a"), ("^[[:alpha:].]$", ".", ":"),
      (#"^[^\ud800-\udfff]$"#, "a", "ab"), (#"^[\ud800\u0041]$"#, "A", "B"),
    ])
  func pattern(pattern: String, match: String, other: String) throws {
    let schema = try JsonSchema(schema(pattern: pattern))
    #expect(schema.check(text: Array(match.utf8)) == nil)
    #expect(schema.check(text: Array(other.utf8))?.reason.hasPrefix("must match") == true)
  }

  @Test(
    "A pattern of exponential or quadratic time refuses the value, also under `not`",
    arguments: [("^(a+)+$", 64), ("[ab]+$", 10_000)])
  func slowPattern(pattern: String, length: Int) throws {
    let schema = #"{"items": {"not": \#(schema(pattern: pattern))}}"#
    let violation = try check(schema, #"["\#(String(repeating: "a", count: length))!"]"#)
    #expect(violation?.description == "[0] " + Self.tooComplex)
  }

  @Test("A repeated group matches a text that is too long for backtracking")
  func longText() throws {
    let schema = try JsonSchema(schema(pattern: "^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{3}=)?$"))
    let text = [UInt8](repeating: 65, count: 600_000)
    #expect(schema.check(text: text) == nil)
    #expect(schema.check(text: text + [33])?.reason.hasPrefix("must match") == true)
  }

  @Test("A tree of tagged unions fits up to the limit of depth")
  func depth() throws {
    let branches = ["+", "*"].map {
      ##"{"type": "object", "properties": {"left": {"$ref": "#"}, "op": {"enum": ["\##($0)", 0]}}}"##
    }
    let schema = #"{"oneOf": [\#(branches[0]), \#(branches[1]), {"type": "number"}]}"#
    func tree(_ levels: Int) -> String {
      (0..<levels).reduce("1") { inner, _ in #"{"left": \#(inner), "op": "*"}"# }
    }
    #expect(try check(schema, tree(128)) == nil)
    #expect(try check(schema, tree(129))?.reason.contains("deeper") == true)
  }

  @Test(
    "References that multiply or never end refuse the value",
    arguments: [
      ##"{"items": {"allOf": [{"$ref": "#"}, {"$ref": "#"}]}}"##,
      ##"{"$dynamicAnchor": "a", "$dynamicRef": "#a"}"##,
    ])
  func endless(schema: String) throws {
    let nested = String(repeating: "[", count: 60) + String(repeating: "]", count: 60)
    #expect(try check(schema, nested)?.reason == Self.tooComplex)
  }
}
