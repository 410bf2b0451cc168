public import Json

/// A tool that models may call.
public struct McpTool: Sendable {
  public var name: String
  /// Tells a model what the tool does, and when to use it.
  public var description: String
  public var parameters: [McpParameter]

  public init(_ name: String, _ description: String, _ parameters: [McpParameter] = []) {
    self.name = name
    self.description = description
    self.parameters = parameters
  }

  /// The JSON schema of the arguments.
  var schema: JsonValue {
    let required = parameters.filter(\.isRequired).map { JsonValue.string($0.name) }
    var members: [(name: String, value: JsonValue)] = [
      ("type", .string("object")),
      ("properties", .object(parameters.map { ($0.name, $0.schema) })),
    ]
    if !required.isEmpty { members.append(("required", .array(required))) }
    return .object(members)
  }

  /// The arguments of a call, or what is wrong with them, in words for a model.
  func check(_ given: JsonValue?) -> Result<McpArguments, McpMisuse> {
    if let given, given != .null {
      guard case .object = given else { return .failure(McpMisuse("arguments is an object")) }
    }
    for parameter in parameters {
      let value = given?[parameter.name] ?? .null
      if value == .null {
        if parameter.isRequired { return .failure(McpMisuse("\(parameter.name) is required")) }
      } else if !parameter.kind.accepts(value) {
        return .failure(McpMisuse("\(parameter.name) is \(parameter.kind.words)"))
      }
    }
    return .success(McpArguments(given ?? .object([])))
  }
}

/// Why arguments do not fit a tool.
struct McpMisuse: Error {
  var why: String
  init(_ why: String) { self.why = why }
}

/// An argument of a tool.
public struct McpParameter: Sendable {
  public enum Kind: Sendable {
    case text
    case whole(ClosedRange<Int64>)
    case flag

    fileprivate func accepts(_ value: JsonValue) -> Bool {
      switch (self, value) {
      case (.text, .string), (.flag, .bool): true
      case (.whole(let range), _): value.whole.map { range.contains($0) } ?? false
      default: false
      }
    }

    fileprivate var words: String {
      switch self {
      case .text: "a string"
      case .whole(let range): "an integer from \(range.lowerBound) to \(range.upperBound)"
      case .flag: "true or false"
      }
    }
  }

  public var name: String
  public var kind: Kind
  public var description: String
  public var isRequired: Bool

  public init(
    _ name: String, _ description: String, _ kind: Kind = .text, isRequired: Bool = false
  ) {
    self.name = name
    self.kind = kind
    self.description = description
    self.isRequired = isRequired
  }

  fileprivate var schema: JsonValue {
    var members: [(name: String, value: JsonValue)] = []
    switch kind {
    case .text: members.append(("type", .string("string")))
    case .whole(let range):
      members += [
        ("type", .string("integer")), ("minimum", .integer(range.lowerBound)),
        ("maximum", .integer(range.upperBound)),
      ]
    case .flag: members.append(("type", .string("boolean")))
    }
    members.append(("description", .string(description)))
    return .object(members)
  }
}

/// The arguments of a call. They fit the tool's parameters: required ones are there, and each is of its kind.
public struct McpArguments: Sendable {
  private let members: JsonValue

  init(_ members: JsonValue) { self.members = members }

  public func text(_ name: String) -> String? { members[name]?.text }
  public func whole(_ name: String) -> Int64? { members[name]?.whole }
  public func flag(_ name: String) -> Bool? {
    if case .bool(let value)? = members[name] { value } else { nil }
  }
}

/// The words that a tool gives back to the model.
public enum McpResult: Equatable, Sendable {
  case text(String)
  /// The reason for a failure, so that the model can do something about it.
  case failure(String)

  /// A value as JSON text.
  public static func json(_ value: JsonValue) -> McpResult {
    .text(String(decoding: value.bytes, as: UTF8.self))
  }
}
