internal import Base
internal import Json
internal import Report
internal import TaskMessages
internal import WellKnownMessages

/// JSON for callers, in the form of their version.
extension A2AForm {
  // MARK: answers

  func json(_ reply: A2AReply) -> JsonValue {
    switch reply {
    case .task(let task): json(task)
    case .sent(let task): isWrapped ? .keyed(["task": json(task)]) : json(task)
    case .message(let message, let contextID):
      event(
        "message", json(message, of: A2ASubject(taskID: "", contextID: contextID)))
    case .tasks(let page):
      .keyed([
        "tasks": .array(page.tasks.map { json($0, hasArtifacts: page.hasArtifacts) }),
        "nextPageToken": .string(page.token), "pageSize": .count(page.size),
        "totalSize": .count(page.total),
      ])
    case .hook(let hook): json(hook)
    case .hooks(let hooks):
      self == .earlier
        ? .array(hooks.map { json($0) }) : .keyed(["configs": .array(hooks.map { json($0) })])
    case .done: self == .earlier ? .null : .keyed([:])
    }
  }

  /// Answers and events stand in an object that names their kind.
  private var isWrapped: Bool { self == .current || self == .earlierProto }

  private func event(_ name: String, _ value: JsonValue) -> JsonValue {
    isWrapped ? .keyed([name: value]) : value
  }

  func json(_ event: A2AEvent, of subject: A2ASubject) -> JsonValue {
    var fields: [String: JsonValue] = [
      "taskId": .string(subject.taskID), "contextId": .string(subject.contextID),
    ]
    switch event {
    case .task(let task): return self.event("task", json(task))
    case .status(let status, let message, let at):
      fields["status"] = json(status, message, at: at, of: subject)
      if self != .current { fields["final"] = .bool(!status.isBusy) }
      if self == .earlier { fields["kind"] = .string("status-update") }
      return self.event("statusUpdate", .keyed(fields))
    case .artifact(let artifact, let continues, let isLast):
      fields["artifact"] = json(artifact, 0)
      fields["append"] = .bool(continues)
      fields["lastChunk"] = .bool(isLast)
      if self == .earlier { fields["kind"] = .string("artifact-update") }
      return self.event("artifactUpdate", .keyed(fields))
    }
  }

  // MARK: tasks

  func json(_ shown: A2ATask, hasArtifacts: Bool = true) -> JsonValue {
    let task = shown.task
    let subject = A2ASubject(taskID: task.taskID, contextID: task.contextID)
    if self == .anycast {
      return .keyed([
        "id": .string(task.taskID), "status": .string(Self.word(task.status)),
        "messages": .array(
          (task.messages + (shown.note.map { [$0] } ?? [])).map { json($0, of: subject) }),
        "artifacts": .array(task.artifacts.enumerated().map { json($1, $0) }),
      ])
    }
    let at = task.updatedAt?.instant
    var fields: [String: JsonValue] = [
      "id": .string(task.taskID), "contextId": .string(task.contextID),
      "status": json(task.status, shown.note, at: at, of: subject),
      "history": .array(
        task.messages.enumerated().map { json($1, of: subject, number: $0 + 1) }),
    ]
    if hasArtifacts {
      fields["artifacts"] = .array(task.artifacts.enumerated().map { json($1, $0) })
    }
    let annexes = task.artifacts.map(\.parts) + [shown.note?.parts ?? []]
    fields["metadata"] = annexes.lazy.compactMap { Self.annex(.task, of: $0)["metadata"] }.first
    if self == .earlier { fields["kind"] = .string("task") }
    return .keyed(fields)
  }

  private func json(
    _ status: AnycastTaskStatus, _ note: AnycastMessage?, at: Instant?, of subject: A2ASubject
  ) -> JsonValue {
    var fields: [String: JsonValue] = ["state": .string(state(status))]
    if let note { fields["message"] = json(note, of: subject) }
    if let at { fields["timestamp"] = .string(Timestamp.text(at)) }
    return .keyed(fields)
  }

  /// `TASK_STATUS_INPUT_REQUIRED` is `input-required`.
  private static func word(_ status: AnycastTaskStatus) -> String {
    let name = (status.name ?? "TASK_STATUS_UNKNOWN").dropFirst("TASK_STATUS_".count)
    return String(name.lowercased().map { $0 == "_" ? "-" : $0 })
  }

  private func state(_ status: AnycastTaskStatus) -> String {
    if self == .earlier { return Self.word(status) }
    // So spelt in the schema of 0.3.
    if self == .earlierProto, status == .canceled { return "TASK_STATE_CANCELLED" }
    return "TASK_STATE_"
      + (status.name ?? "TASK_STATUS_UNSPECIFIED").dropFirst("TASK_STATUS_".count)
  }

  /// `number`: its place in the task, for a message that the agent gave no id.
  func json(
    _ message: AnycastMessage, of subject: A2ASubject, number: Int = 0
  ) -> JsonValue {
    let isAgent = message.role == .agent
    let parts = JsonValue.array(message.parts.map { json($0) })
    var fields = Self.annex(.message, of: message.parts)
    // The schema of 0.3 has no such field, and its readers refuse unknown ones.
    if self == .earlierProto { fields["referenceTaskIds"] = nil }
    fields[self == .earlierProto ? "content" : "parts"] = parts
    switch self {
    case .current, .earlierProto: fields["role"] = .string(isAgent ? "ROLE_AGENT" : "ROLE_USER")
    case .earlier, .anycast: fields["role"] = .string(isAgent ? "agent" : "user")
    }
    if self == .anycast { return .keyed(fields) }
    let spare = (subject.taskID.isEmpty ? subject.contextID : subject.taskID) + "-\(number)"
    fields["messageId"] = .string(message.messageID.isEmpty ? spare : message.messageID)
    if !subject.taskID.isEmpty { fields["taskId"] = .string(subject.taskID) }
    if !subject.contextID.isEmpty { fields["contextId"] = .string(subject.contextID) }
    if self == .earlier { fields["kind"] = .string("message") }
    return .keyed(fields)
  }

  private func json(_ artifact: AnycastArtifact, _ index: Int) -> JsonValue {
    let id = artifact.artifactID.isEmpty ? "artifact-\(index + 1)" : artifact.artifactID
    var fields = Self.annex(.artifact, of: artifact.parts)
    fields[self == .anycast ? "artifact_id" : "artifactId"] = .string(id)
    fields["parts"] = .array(artifact.parts.map { json($0) })
    if !artifact.name.isEmpty || self == .anycast { fields["name"] = .string(artifact.name) }
    return .keyed(fields)
  }

  /// The members of an annex that A2A knows: an agent may have written anything there.
  static func annex(_ kind: A2AAnnex, of parts: [AnycastPart]) -> [String: JsonValue] {
    guard parts.first?[kind] != nil else { return [:] }
    let names =
      kind == .message ? messageMembers : kind == .artifact ? artifactMembers : ["metadata"]
    return (try? members(names, of: .keyed(parts[kind]))) ?? [:]
  }

  // MARK: parts

  private func json(_ part: AnycastPart) -> JsonValue {
    var fields: [String: JsonValue] = [:]
    var metadata = part.a2aMetadata
    var kind = "text"
    switch part.content {
    case .textPart(let text)?: fields["text"] = .string(text.text)
    case .dataPart?:
      kind = "data"
      var value = part.data ?? .null
      if self != .current, value.fields == nil {
        value = .keyed(["value": value])
        metadata[Self.wrapperKey] = .bool(true)
      }
      fields["data"] = self == .earlierProto ? .keyed(["data": value]) : value
    case .urlPart(let url)?:
      kind = self == .anycast ? "url" : "file"
      fields = file(["url", "uri", "fileWithUri"], url.url, url.filename, part.mediaType)
    case .rawPart(let raw)?:
      kind = self == .anycast ? "raw" : "file"
      let text = StandardBase64.encode(raw.data)
      fields = file(["raw", "bytes", "fileWithBytes"], text, raw.filename, part.mediaType)
    case nil: fields["text"] = .string("")
    }
    if !metadata.isEmpty { fields["metadata"] = .keyed(metadata) }
    switch self {
    case .current:
      if !part.mediaType.isEmpty { fields["mediaType"] = .string(part.mediaType) }
      if let name = part[.filename] { fields["filename"] = .string(name) }
    case .earlier: fields["kind"] = .string(kind)
    case .earlierProto: break
    case .anycast: fields["type"] = .string(kind)
    }
    return .keyed(fields)
  }

  /// `keys`: in 1.0, in 0.3, and in the schema of 0.3.
  private func file(
    _ keys: [String], _ value: String, _ name: String, _ type: String
  ) -> [String: JsonValue] {
    guard self == .earlier || self == .earlierProto else {
      return name.isEmpty
        ? [keys[0]: .string(value)] : [keys[0]: .string(value), "filename": .string(name)]
    }
    var file = [self == .earlier ? keys[1] : keys[2]: JsonValue.string(value)]
    if !name.isEmpty { file["name"] = .string(name) }
    if !type.isEmpty { file["mimeType"] = .string(type) }
    return ["file": .keyed(file)]
  }

  // MARK: webhooks

  private func json(_ hook: A2AHook) -> JsonValue {
    var fields: [String: JsonValue] = ["id": .string(hook.id), "url": .string(hook.url)]
    if !hook.token.isEmpty { fields["token"] = .string(hook.token) }
    if !hook.scheme.isEmpty {
      var login: [String: JsonValue] =
        self == .current
        ? ["scheme": .string(hook.scheme)] : ["schemes": .array([.string(hook.scheme)])]
      if !hook.credentials.isEmpty { login["credentials"] = .string(hook.credentials) }
      fields["authentication"] = .keyed(login)
    }
    switch self {
    case .current, .anycast:
      fields["taskId"] = .string(hook.taskID)
      if !hook.tenant.isEmpty { fields["tenant"] = .string(hook.tenant) }
      return .keyed(fields)
    case .earlier:
      return .keyed([
        "taskId": .string(hook.taskID), "pushNotificationConfig": .keyed(fields),
      ])
    case .earlierProto:
      return .keyed([
        "name": .string("tasks/\(hook.taskID)/pushNotificationConfigs/\(hook.id)"),
        "pushNotificationConfig": .keyed(fields),
      ])
    }
  }
}
