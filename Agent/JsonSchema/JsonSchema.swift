internal import Json

/// A compiled JSON Schema of draft 2020-12, 2019-09, 7, 6 or 4. It never fetches a reference, and `format` is an annotation.
///
/// All validation and applicator keywords are enforced, including `unevaluatedItems` and `unevaluatedProperties`. `$ref`,
/// `$dynamicRef`, `$id` and anchors are resolved within the document. Up to draft 7, the keywords beside a `$ref` are
/// ignored, as those drafts require. These older forms work in every dialect: `definitions`, `dependencies`, an array in
/// `items`, `additionalItems`, and a Boolean `exclusiveMinimum` or `exclusiveMaximum`.
///
/// Integers are exact at any size, and `1.0` is an integer. Other numbers are rounded to a `Double`, but `multipleOf` uses
/// decimal arithmetic. A string's length is its number of code points. PCRE2 matches patterns, so inline flags such as
/// `(?i)` work, and with PCRE2 10.42 a lookbehind must have a fixed length.
///
/// `default`, `contentEncoding`, `contentMediaType`, `contentSchema` and unknown keywords are ignored. Compilation refuses
/// `$recursiveRef`, an unknown `$schema`, an endless loop of `$ref`, and a reference to another document, even a
/// meta-schema.
///
/// `JsonSchemaSuiteTests` checks it against the official test suite. A case either gets the right answer, or its schema is
/// refused.
public struct JsonSchema: Sendable {
  private let graph: SchemaGraph

  /// Compiles a schema. Throws if it is malformed, or has a standard keyword that cannot be enforced.
  public init(_ text: String) throws(SchemaError) {
    let hasByteOrderMark = text.unicodeScalars.first == "\u{feff}"
    let document: JsonValue
    do {
      document = try JsonReader.read(
        Array(text.utf8.dropFirst(hasByteOrderMark ? 3 : 0)), within: SchemaLimits.json)
    } catch {
      throw SchemaError(at: "#", "is not JSON: \(error)")
    }
    graph = try SchemaCompiler.compile(document)
  }

  /// Returns one way in which a JSON text does not fit, or nil if it fits. A value beyond `SchemaLimits` never fits.
  public func check(_ json: [UInt8]) -> SchemaViolation? {
    do {
      return check(try JsonReader.read(json, within: SchemaLimits.json), bytes: json.count)
    } catch {
      return SchemaViolation(reason: "cannot be read as JSON: \(error)")
    }
  }

  /// Checks UTF-8 text as a JSON string.
  public func check(text: [UInt8]) -> SchemaViolation? {
    guard let string = String(validating: text, as: UTF8.self) else {
      return SchemaViolation(reason: "is not UTF-8")
    }
    return check(.string(string), bytes: text.count)
  }

  private func check(_ value: JsonValue, bytes: Int) -> SchemaViolation? {
    var validator = Validator(graph, steps: SchemaLimits.steps(forBytes: bytes))
    return validator.validate(value)
  }
}

/// Why a text is not a usable schema.
public struct SchemaError: Error, Equatable, CustomStringConvertible {
  /// A JSON Pointer into the schema, such as `#/properties/price/minimum`.
  public var location: String
  public var reason: String

  init(at location: String, _ reason: String) {
    self.location = location
    self.reason = reason
  }

  public var description: String { "\(location == "#" ? "the schema" : location) \(reason)" }
}
