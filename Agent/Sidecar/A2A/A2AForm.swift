internal import Base
internal import FoundationEssentials
internal import Json
internal import TaskMessages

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

  /// Marks data that 0.3 has wrapped as `{"value": ...}`, since it allows objects only. The name is a2a-sdk's.
  static let wrapperKey = "data_part_compat"
  /// Members of a message and of an artifact that travel in the annex.
  static let messageMembers = ["metadata", "extensions", "referenceTaskIds"]
  static let artifactMembers = ["description", "metadata", "extensions"]

  // MARK: messages

  /// Reads a message. One reader takes all forms, but for what the same words mean in two ways.
  func message(_ json: JsonValue?) throws(A2AFault) -> AnycastMessage {
    guard let json, case .object = json else { throw .parameter("message", "is required") }
    var parts = try parts(of: json, "message.parts")
    if parts.isEmpty { throw .parameter("message.parts", "at least one part is required") }
    parts[.message] = try Self.members(Self.messageMembers, of: json, "message.")
    return AnycastMessage(
      messageID: json["messageId"]?.text ?? "", role: Self.isAgent(json) ? .agent : .user,
      parts: parts)
  }

  private static func isAgent(_ message: JsonValue?) -> Bool {
    [.string("agent"), .string("ROLE_AGENT"), .integer(2)].contains(message?["role"] ?? .null)
  }

  /// Returns those of the named members that are not empty. `path` stands before a name in a refusal.
  static func members(
    _ names: [String], of json: JsonValue, _ path: String = ""
  ) throws(A2AFault) -> [String: JsonValue] {
    var found: [String: JsonValue] = [:]
    for name in names {
      guard let value = json.given(name), ![.object([]), .array([]), .string("")].contains(value)
      else { continue }
      switch (name, value) {
      case ("metadata", .object), ("description", .string), ("tenant", .string): break
      case ("extensions", .array(let items)), ("referenceTaskIds", .array(let items)):
        if items.contains(where: { $0.text == nil }) { fallthrough }
      default: throw .parameter(path + name, "has the wrong type")
      }
      found[name] = value
    }
    return found
  }

  private func parts(of json: JsonValue, _ field: String) throws(A2AFault) -> [AnycastPart] {
    guard let list = json.given("parts") ?? json.given("content") else { return [] }
    guard case .array(let items) = list else { throw .parameter(field, "is a list") }
    var parts: [AnycastPart] = []
    for item in items { parts.append(try part(item, field)) }
    return parts
  }

  private func part(_ json: JsonValue, _ field: String) throws(A2AFault) -> AnycastPart {
    guard case .object = json else { throw .parameter(field, "a part is an object") }
    let file = json.given("file") ?? json
    let name = (file.given("filename") ?? file["name"])?.text ?? ""
    var metadata = try Self.members(["metadata"], of: json, field + ".")["metadata"]?.fields ?? [:]
    var part = AnycastPart(mediaType: (file.given("mediaType") ?? file["mimeType"])?.text ?? "")
    let text = json["text"]?.text
    let url = (file.given("url") ?? file.given("uri") ?? file["fileWithUri"])?.text
    let raw = (file.given("raw") ?? file.given("bytes") ?? file["fileWithBytes"])?.text
    let data = self == .earlierProto ? json["data"]?["data"] : json["data"]
    // Some writers spell the contents that a part lacks as "" or null.
    let filled = [text, url, raw].map { $0?.isEmpty == false } + [(data ?? .null) != .null]
    guard filled.count(where: { $0 }) <= 1 else {
      throw .parameter(field, "a part has only one of text, raw, url and data")
    }
    let present = [text != nil, url != nil, raw != nil, data != nil]
    switch filled.firstIndex(of: true) ?? present.firstIndex(of: true) {
    case 0?: part.content = .textPart(AnycastTextPart(text: text ?? ""))
    case 1?: part.content = .urlPart(AnycastUrlPart(url: url ?? "", filename: name))
    case 2?:
      guard let bytes = Self.base64(raw ?? "") else {
        throw .parameter(field, "the bytes of a file are not base64")
      }
      part.content = .rawPart(AnycastRawPart(data: bytes, filename: name))
    case 3?:
      let isWrapped = self != .current && metadata[Self.wrapperKey] == .bool(true)
      let inner = isWrapped ? data?["value"] : nil
      if inner != nil { metadata[Self.wrapperKey] = nil }
      part.setData(inner ?? data ?? .null)
    default: throw .parameter(field, "a part has text, raw, url or data")
    }
    switch part.content {
    case .textPart?, .dataPart?: if !name.isEmpty { part[.filename] = name }
    default: break
    }
    part.addMetadata(metadata)
    return part
  }

  /// Reads base64 as protobuf's JSON does: either alphabet, with or without padding. Line ends are passed over.
  static func base64(_ text: String) -> [UInt8]? {
    if let bytes = StandardBase64.decode(text) { return bytes }
    var digits: [UInt8] = text.utf8.compactMap { byte in
      switch byte {
      case UInt8(ascii: "-"): UInt8(ascii: "+")
      case UInt8(ascii: "_"): UInt8(ascii: "/")
      case 0x0a, 0x0d: nil
      default: byte
      }
    }
    while digits.count % 4 != 0 { digits.append(UInt8(ascii: "=")) }
    return Data(base64Encoded: Data(digits)).map(Array.init)
  }

  // MARK: tasks

  /// Reads a task of another agent's server; nil: the value is no task. Throws for content that cannot be carried.
  func task(_ json: JsonValue) throws(A2AFault) -> AnycastTask? {
    guard let id = json["id"]?.text, let status = json["status"] else { return nil }
    let state = Self.stateName(status["state"] ?? status)
    guard let known = Self.status(state) else {
      throw A2AFault(.agentAnswer, "the agent's server reports the state \(state.prefix(40))")
    }
    var task = AnycastTask(taskID: id, contextID: json["contextId"]?.text ?? "", status: known)
    // Some servers have the agent's last word in the history only.
    let last =
      known.isBusy && self != .anycast ? nil : (json["history"] ?? json["messages"])?.items.last
    if let note = status.given("message") ?? (Self.isAgent(last) ? last : nil),
      (note.given("parts") ?? note.given("content") ?? .array([])) != .array([])
    {
      task.messages = [try message(note)]
    }
    guard case .array(let items) = json.given("artifacts") ?? .array([]) else {
      throw .parameter("artifacts", "is a list")
    }
    for item in items { task.artifacts.append(try artifact(item)) }
    let annex = try Self.members(["metadata"], of: json, "task.")
    if let first = task.artifacts.firstIndex(where: { !$0.parts.isEmpty }) {
      task.artifacts[first].parts[.task] = annex
    } else if !task.messages.isEmpty {
      task.messages[0].parts[.task] = annex
    }
    return task
  }

  private func artifact(_ json: JsonValue) throws(A2AFault) -> AnycastArtifact {
    guard case .object = json else { throw .parameter("artifacts", "an artifact is an object") }
    var parts = try parts(of: json, "artifact.parts")
    parts[.artifact] = try Self.members(Self.artifactMembers, of: json, "artifact.")
    return AnycastArtifact(
      artifactID: (json["artifactId"] ?? json["artifact_id"])?.text ?? "",
      name: json["name"]?.text ?? "", parts: parts)
  }

  /// `TASK_STATE_INPUT_REQUIRED`, `input-required` and 6 are all `INPUT_REQUIRED`.
  static func stateName(_ json: JsonValue) -> String {
    let numbered = json.whole.flatMap { A2ASchema.current.name(of: Int($0), in: "TaskState") }
    let text = numbered ?? json.text ?? json.line
    let name = String(text.uppercased().map { $0 == "-" ? "_" : $0 })
    return name.hasPrefix("TASK_STATE_") ? String(name.dropFirst("TASK_STATE_".count)) : name
  }

  /// The status of a name that `stateName` has returned.
  static func status(_ name: String) -> AnycastTaskStatus? {
    switch name {
    case "SUBMITTED": .submitted
    case "WORKING": .working
    case "INPUT_REQUIRED": .inputRequired
    case "AUTH_REQUIRED": .authRequired
    case "COMPLETED": .completed
    case "FAILED": .failed
    case "CANCELED", "CANCELLED": .canceled
    case "REJECTED": .rejected
    default: nil
    }
  }
}
