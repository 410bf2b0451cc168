internal import Json
package import JsonSchema

/// The replies of `posthouse_schema_compile` and `posthouse_schema_check`.
package enum SchemaReply {
  /// Returns the schema, or else the reason why it cannot be used.
  package static func compile(_ text: [UInt8]) -> (schema: JsonSchema?, reason: [UInt8]) {
    guard let text = String(validating: text, as: UTF8.self) else {
      return (nil, Array("the schema is not UTF-8".utf8))
    }
    do {
      return (try JsonSchema(text), [])
    } catch {
      return (nil, Array(error.description.utf8))
    }
  }

  /// Returns the violation as JSON, or no bytes if the request fits.
  package static func check(_ json: [UInt8], by schema: JsonSchema?) -> [UInt8] {
    guard let schema else { return violation(at: "", "the schema was released, or never compiled") }
    return schema.check(json).map { violation(at: $0.path, $0.description) } ?? []
  }

  package static func violation(at path: String, _ message: String) -> [UInt8] {
    JsonValue.fields(["path": .string(path), "message": .string(message)]).bytes
  }
}
