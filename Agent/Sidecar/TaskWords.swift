internal import Base
internal import BaseCrypto
internal import Json
internal import TaskMessages
internal import WellKnownMessages

/// Tasks in the words and the JSON of those who speak MCP or ANP.
extension AnycastTask {
  /// `COMPLETED`, say.
  var statusName: String {
    String((status.name ?? "TASK_STATUS_UNKNOWN").dropFirst("TASK_STATUS_".count))
  }

  /// The texts of the result, a line for each.
  var resultText: String { artifacts.flatMap(\.parts).compactMap(\.text).joined(separator: "\n") }

  /// The text of the agent's last word: why it failed, or what it asks.
  var note: String? {
    messages.last { $0.role == .agent }.map {
      $0.parts.compactMap(\.text).joined(separator: "\n")
    }
  }
}

extension AnycastMessage {
  /// The words of somebody who asks. The same words twice are two messages.
  init(asking text: String) {
    self.init(
      messageID: Text.hex(Random.bytes(16)), role: .user, parts: [AnycastPart(text: text)])
  }
}

extension AnycastPart {
  init(text: String) { self.init(content: .textPart(AnycastTextPart(text: text))) }

  var text: String? { if case .textPart(let part)? = content { part.text } else { nil } }

  /// The content as JSON: a text, the data, or where or what a file is.
  var json: JsonValue {
    switch content {
    case .textPart(let part)?: .string(part.text)
    case .dataPart?: data ?? .null
    case .urlPart(let part)?:
      .object([("url", .string(part.url)), ("name", .string(part.filename))])
    case .rawPart(let part)?:
      .object([
        ("base64", .string(StandardBase64.encode(part.data))), ("name", .string(part.filename)),
      ])
    case nil: .null
    }
  }
}

extension JsonValue {
  init(_ value: ProtoValue) {
    switch value.kind {
    case .boolValue(let value)?: self = .bool(value)
    case .numberValue(let value)?:
      self = Int64(exactly: value).map { .integer($0) } ?? .number(value)
    case .stringValue(let value)?: self = .string(value)
    case .listValue(let list)?: self = .array(list.values.map { JsonValue($0) })
    case .structValue(let fields)?:
      self = .object(
        fields.fields.sorted { $0.key < $1.key }.map { (name: $0.key, value: JsonValue($0.value)) })
    case .nullValue?, nil: self = .null
    }
  }
}
