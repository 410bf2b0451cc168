internal import Json

/// One step from a JSON value to a part of it.
public enum PathStep: Sendable, Equatable {
  case member(String)
  case item(Int)
}

/// Where and why a value does not fit. It quotes the names of members but never their values, which may be secret.
public struct SchemaViolation: Error, Equatable, CustomStringConvertible {
  /// Such as `order.items[2].price`; empty for the whole value.
  public var path: String
  /// Such as `must be at least 0`.
  public var reason: String

  /// A payload of bytes fits no schema.
  public static let bytes = SchemaViolation(reason: "must be JSON or text, not bytes")

  public init(at steps: [PathStep] = [], reason: String) {
    self.reason = reason
    path = steps.reduce(into: "") { path, step in
      switch step {
      case .item(let index): path += "[\(index)]"
      case .member(let name) where Self.isPlain(name): path += path.isEmpty ? name : ".\(name)"
      case .member(let name): path += "[\(JsonValue.string(name).excerpt)]"
      }
    }
  }

  public var description: String { "\(path.isEmpty ? "the value" : path) \(reason)" }

  private static func isPlain(_ name: String) -> Bool {
    (1...SchemaLimits.quotedCharacters).contains(name.utf8.count)
      && name.allSatisfy { $0.isLetter || $0.isNumber || $0 == "_" || $0 == "-" }
  }
}
