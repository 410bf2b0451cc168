package import Json

/// The JSON of JWT parts, which strangers send: one object of at most 32 members, each a string, an integer of 64 bits, a boolean
/// or null, and none twice.
package enum FlatJSON {
  /// The object counts as a value.
  private static let bounds = JsonBounds(depth: 1, values: 33)

  /// nil when the bytes are anything but one such object.
  package static func parse(_ bytes: [UInt8]) -> JsonValue? {
    guard case .object(let members)? = JsonValue(parsing: bytes, within: bounds) else { return nil }
    for member in members {
      switch member.value {
      case .string, .integer, .bool, .null: continue
      case .unsigned, .digits, .number, .array, .object: return nil
      }
    }
    return .object(members)
  }
}
