internal import AgentKit
internal import Base
internal import FoundationEssentials
internal import Json
internal import TaskMessages
internal import WellKnownMessages

/// The forms in which A2A's clients and servers write tasks as JSON. `A2AForm+Writing` writes them.
enum A2AForm: String {
  /// A2A 1.0: names of enums as in protobuf, parts by their field.
  case current
  /// A2A 0.3 over JSON-RPC: small letters, and `kind`.
  case earlier
  /// A2A 0.3 over HTTP+JSON and gRPC: the JSON of its protobuf schema.
  case earlierProto
  /// AgentAnycast's bridge: `tasks/send`, with `type`.
  case anycast

  // MARK: messages

  /// Reads a message. One reader takes all forms, but for what the same words mean in two ways.
  func message(_ json: JSONValue?) throws(A2AFault) -> AnycastMessage {
    guard case .object(let fields)? = json else { throw .parameter("message", "is required") }
    guard case .array(let items)? = fields["parts"] ?? fields["content"], !items.isEmpty else {
      throw .parameter("message.parts", "at least one part is required")
    }
    var parts: [AnycastPart] = []
    for item in items { parts.append(try part(item)) }
    let isAgent = ["agent", "ROLE_AGENT"].contains(fields["role"]?.text ?? "")
    return AnycastMessage(
      messageID: fields["messageId"]?.text ?? "", role: isAgent ? .agent : .user, parts: parts)
  }

  private func part(_ json: JSONValue) throws(A2AFault) -> AnycastPart {
    guard case .object(let fields) = json else {
      throw .parameter("message.parts", "a part is an object")
    }
    var source = fields
    if case .object(let file)? = fields["file"] { source = file }
    let name = (source["filename"] ?? source["name"])?.text ?? ""
    var part = AnycastPart()
    part.mediaType = (source["mediaType"] ?? source["mimeType"])?.text ?? ""
    if let text = source["text"]?.text {
      part.content = .textPart(AnycastTextPart(text: text))
    } else if let url = (source["url"] ?? source["uri"] ?? source["fileWithUri"])?.text {
      part.content = .urlPart(AnycastUrlPart(url: url, filename: name))
    } else if let text = (source["raw"] ?? source["bytes"] ?? source["fileWithBytes"])?.text {
      guard let data = Data(base64Encoded: text).map(Array.init) else {
        throw .parameter("message.parts", "the bytes of a file are not base64")
      }
      part.content = .rawPart(AnycastRawPart(data: data, filename: name))
    } else if let data = self == .earlierProto ? source["data"]?["data"] : source["data"] {
      guard case .structValue(let fields)? = data.proto.kind else {
        throw .parameter("message.parts", "agents take objects as data, no other values")
      }
      part.content = .dataPart(AnycastDataPart(data: fields))
    } else {
      throw .parameter("message.parts", "a part has text, raw, url or data")
    }
    return part
  }

  // MARK: tasks

  /// Reads a task of another agent's server; nil: the value is none.
  func task(_ json: JSONValue?) -> AnycastTask? {
    guard let json, let id = json["id"]?.text,
      let status = Self.status(json["status"]?["state"]?.text ?? json["status"]?.text ?? "")
    else { return nil }
    var task = AnycastTask(taskID: id, contextID: json["contextId"]?.text ?? "", status: status)
    if let note = try? message(json["status"]?["message"]) {
      task.messages = [note]
    } else if self == .anycast, case .array(let items)? = json["messages"],
      let last = try? message(items.last), last.role == .agent
    {
      task.messages = [last]
    }
    if case .array(let items)? = json["artifacts"] {
      task.artifacts = items.compactMap { item in artifact(item) }
    }
    return task
  }

  func artifact(_ json: JSONValue) -> AnycastArtifact? {
    guard let content = try? message(json) else { return nil }
    return AnycastArtifact(
      artifactID: (json["artifactId"] ?? json["artifact_id"])?.text ?? "",
      name: json["name"]?.text ?? "", parts: content.parts)
  }

  /// Reads a status: `TASK_STATE_INPUT_REQUIRED` and `input-required` are the same.
  static func status(_ text: String) -> AnycastTaskStatus? {
    var name = String(text.uppercased().map { $0 == "-" ? "_" : $0 })
    if name.hasPrefix("TASK_STATE_") { name.removeFirst("TASK_STATE_".count) }
    return switch name {
    case "SUBMITTED": .submitted
    case "WORKING": .working
    // Somebody has to log in there: for the one who asked, the task waits for him.
    case "INPUT_REQUIRED", "AUTH_REQUIRED": .inputRequired
    case "COMPLETED": .completed
    case "FAILED": .failed
    case "CANCELED", "CANCELLED": .canceled
    case "REJECTED": .rejected
    default: nil
    }
  }
}

extension JSONValue {
  var text: String? { if case .string(let text) = self { text } else { nil } }
  /// A whole number; also one that is written as text, as protobuf's JSON does with long ones.
  var whole: Int? {
    switch self {
    case .number(let number): Int(exactly: number)
    case .string(let text): Int(text)
    default: nil
    }
  }
  subscript(_ key: String) -> JSONValue? {
    if case .object(let fields) = self { fields[key] } else { nil }
  }

  /// Reads JSON of strangers; nil: the bytes are none, or too many values.
  static func read(_ bytes: [UInt8]) -> JSONValue? {
    let bounds = JsonBounds(depth: Limits.a2aJsonDepth, values: Limits.a2aJsonValues)
    return JsonValue(parsing: bytes, within: bounds).map { JSONValue($0) }
  }

  private init(_ value: JsonValue) {
    switch value {
    case .null: self = .null
    case .bool(let value): self = .bool(value)
    case .integer(let value): self = .number(Double(value))
    case .unsigned(let value): self = .number(Double(value))
    case .number(let value): self = .number(value)
    case .string(let value): self = .string(value)
    case .array(let values): self = .array(values.map { JSONValue($0) })
    case .object(let members):
      self = .object(
        Dictionary(members.map { ($0.name, JSONValue($0.value)) }) { first, _ in first })
    }
  }

  /// The value as JSON, in one line, equal values as equal bytes.
  var bytes: [UInt8] {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    return (try? encoder.encode(self)).map(Array.init) ?? []
  }

  var proto: ProtoValue {
    switch self {
    case .null: ProtoValue(kind: .nullValue(ProtoNullValue(rawValue: 0)))
    case .bool(let value): ProtoValue(kind: .boolValue(value))
    case .number(let value): ProtoValue(kind: .numberValue(value))
    case .string(let value): ProtoValue(kind: .stringValue(value))
    case .array(let values):
      ProtoValue(kind: .listValue(ProtoListValue(values: values.map(\.proto))))
    case .object(let fields):
      ProtoValue(kind: .structValue(ProtoStruct(fields: fields.mapValues(\.proto))))
    }
  }

  init(_ value: ProtoValue) {
    switch value.kind {
    case .boolValue(let value)?: self = .bool(value)
    case .numberValue(let value)?: self = .number(value)
    case .stringValue(let value)?: self = .string(value)
    case .listValue(let list)?: self = .array(list.values.map { JSONValue($0) })
    case .structValue(let fields)?: self = .object(fields.fields.mapValues { JSONValue($0) })
    case .nullValue?, nil: self = .null
    }
  }
}
