internal import AgentKit
internal import Base
internal import Json
internal import ShellProcess

extension Payload.Kind {
  static let all: [Payload.Kind] = [.text, .json, .bytes]

  var name: String {
    switch self {
    case .text: "text"
    case .json: "json"
    case .bytes: "bytes"
    }
  }
}

extension Payload {
  /// Makes a payload of the given kind. Without one, UTF-8 that has no NUL is text, and anything else is bytes.
  /// JSON may be as editors save it. `source` names the data in an error.
  init(_ data: [UInt8], as kind: Kind?, source: String) throws(Fault) {
    switch kind {
    case nil: self.init(data, kind: Self.isText(data) ? .text : .bytes)
    case .bytes: self.init(data)
    case .text:
      guard String(validating: data, as: UTF8.self) != nil else {
        throw Fault(.usage, "\(source) is not UTF-8")
      }
      self.init(data, kind: .text)
    case .json:
      guard var text = SavedText.utf8(data), String(validating: text, as: UTF8.self) != nil else {
        throw Fault(.usage, "\(source) is not JSON: it is neither UTF-8 nor UTF-16")
      }
      do {
        _ = try JsonValue(document: text)
      } catch {
        throw Fault(.usage, "\(source) is not JSON: \(error)")
      }
      while text.last?.isBlank == true { text.removeLast() }
      self.init(text, kind: .json)
    }
  }

  static func isText(_ data: [UInt8]) -> Bool {
    data[...].position(of: 0) == nil && String(validating: data, as: UTF8.self) != nil
  }

  /// The data for a pipe, in which a JSON value ends with a line break.
  var piped: [UInt8] { kind == .json ? data + [.newline] : data }

  /// The payload inside JSON output; bytes are in Base64.
  func value() throws(AgentError) -> JsonValue {
    guard kind == .json else { return .string(kind == .text ? text : StandardBase64.encode(data)) }
    do {
      return try JsonValue(document: data)
    } catch {
      throw AgentError(
        .runtime, "invalid_result", "cannot read the worker's JSON: \(error)",
        remedy: "Without -o json, it is printed as it is.")
    }
  }

  /// The object `{"type": ..., "value": ...}`.
  func typedValue() throws(AgentError) -> JsonValue {
    .object([("type", .string(kind.name)), ("value", try value())])
  }
}

extension JsonValue {
  /// Reads a value of any size, and keeps the digits of large integers.
  init(document: [UInt8]) throws(JsonSyntaxError) {
    self = try JsonReader.read(
      document, within: JsonBounds(depth: ShellLimits.jsonDepth, values: .max, keepsDigits: true))
  }
}

extension UInt8 {
  static let newline = UInt8(ascii: "\n")
  var isBlank: Bool { self == 0x20 || self == 0x09 || self == 0x0d || self == .newline }
}
