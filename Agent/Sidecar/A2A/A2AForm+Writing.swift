internal import AgentKit
internal import Base
internal import FoundationEssentials
internal import Report
internal import TaskMessages
internal import WellKnownMessages

/// JSON for callers, in the form of their version.
extension A2AForm {
  // MARK: answers

  func json(_ reply: A2AReply) -> JSONValue {
    switch reply {
    case .task(let task): json(task)
    case .sent(let task): isWrapped ? .object(["task": json(task)]) : json(task)
    case .message(let message, let contextID):
      event(
        "message", json(message, of: A2ASubject(taskID: "", contextID: contextID)))
    case .tasks(let page):
      .object([
        "tasks": .array(page.tasks.map { json($0, hasArtifacts: page.hasArtifacts) }),
        "nextPageToken": .string(page.token), "pageSize": .number(Double(page.size)),
        "totalSize": .number(Double(page.total)),
      ])
    case .hook(let hook): json(hook)
    case .hooks(let hooks):
      self == .earlier
        ? .array(hooks.map { json($0) }) : .object(["configs": .array(hooks.map { json($0) })])
    case .done: self == .earlier ? .null : .object([:])
    }
  }

  /// Answers and events stand in an object that names their kind.
  private var isWrapped: Bool { self == .current || self == .earlierProto }

  private func event(_ name: String, _ value: JSONValue) -> JSONValue {
    isWrapped ? .object([name: value]) : value
  }

  func json(_ event: A2AEvent, of subject: A2ASubject) -> JSONValue {
    var fields: [String: JSONValue] = [
      "taskId": .string(subject.taskID), "contextId": .string(subject.contextID),
    ]
    switch event {
    case .task(let task): return self.event("task", json(task))
    case .status(let status, let message, let at):
      fields["status"] = json(status, message, at: at, of: subject)
      if self != .current { fields["final"] = .bool(!status.isBusy) }
      if self == .earlier { fields["kind"] = .string("status-update") }
      return self.event("statusUpdate", .object(fields))
    case .artifact(let artifact, let continues, let isLast):
      fields["artifact"] = json(artifact, 0)
      fields["append"] = .bool(continues)
      fields["lastChunk"] = .bool(isLast)
      if self == .earlier { fields["kind"] = .string("artifact-update") }
      return self.event("artifactUpdate", .object(fields))
    }
  }

  // MARK: tasks

  func json(_ shown: A2ATask, hasArtifacts: Bool = true) -> JSONValue {
    let task = shown.task
    let subject = A2ASubject(taskID: task.taskID, contextID: task.contextID)
    if self == .anycast {
      return .object([
        "id": .string(task.taskID), "status": .string(Self.word(task.status)),
        "messages": .array(
          (task.messages + (shown.note.map { [$0] } ?? [])).map { json($0, of: subject) }),
        "artifacts": .array(task.artifacts.enumerated().map { json($1, $0) }),
      ])
    }
    let at = task.updatedAt?.instant
    var fields: [String: JSONValue] = [
      "id": .string(task.taskID), "contextId": .string(task.contextID),
      "status": json(task.status, shown.note, at: at, of: subject),
      "history": .array(
        task.messages.enumerated().map { json($1, of: subject, number: $0 + 1) }),
    ]
    if hasArtifacts {
      fields["artifacts"] = .array(task.artifacts.enumerated().map { json($1, $0) })
    }
    if self == .earlier { fields["kind"] = .string("task") }
    return .object(fields)
  }

  private func json(
    _ status: AnycastTaskStatus, _ note: AnycastMessage?, at: Instant?, of subject: A2ASubject
  ) -> JSONValue {
    var fields: [String: JSONValue] = ["state": .string(state(status))]
    if let note { fields["message"] = json(note, of: subject) }
    if let at { fields["timestamp"] = .string(Timestamp.text(at)) }
    return .object(fields)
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
  ) -> JSONValue {
    let isAgent = message.role == .agent
    let parts = JSONValue.array(message.parts.map { json($0) })
    var fields = [self == .earlierProto ? "content" : "parts": parts]
    switch self {
    case .current, .earlierProto: fields["role"] = .string(isAgent ? "ROLE_AGENT" : "ROLE_USER")
    case .earlier, .anycast: fields["role"] = .string(isAgent ? "agent" : "user")
    }
    if self == .anycast { return .object(fields) }
    let spare = (subject.taskID.isEmpty ? subject.contextID : subject.taskID) + "-\(number)"
    fields["messageId"] = .string(message.messageID.isEmpty ? spare : message.messageID)
    if !subject.taskID.isEmpty { fields["taskId"] = .string(subject.taskID) }
    if !subject.contextID.isEmpty { fields["contextId"] = .string(subject.contextID) }
    if self == .earlier { fields["kind"] = .string("message") }
    return .object(fields)
  }

  private func json(_ artifact: AnycastArtifact, _ index: Int) -> JSONValue {
    let id = artifact.artifactID.isEmpty ? "artifact-\(index + 1)" : artifact.artifactID
    var fields: [String: JSONValue] = [
      self == .anycast ? "artifact_id" : "artifactId": .string(id),
      "parts": .array(artifact.parts.map { json($0) }),
    ]
    if !artifact.name.isEmpty || self == .anycast { fields["name"] = .string(artifact.name) }
    return .object(fields)
  }

  // MARK: parts

  private func json(_ part: AnycastPart) -> JSONValue {
    var fields: [String: JSONValue] = [:]
    var kind = "text"
    switch part.content {
    case .textPart(let text)?: fields["text"] = .string(text.text)
    case .dataPart(let data)?:
      kind = "data"
      let value = JSONValue(ProtoValue(kind: .structValue(data.data ?? ProtoStruct())))
      fields["data"] = self == .earlierProto ? .object(["data": value]) : value
    case .urlPart(let url)?:
      kind = self == .anycast ? "url" : "file"
      fields = file(["url", "uri", "fileWithUri"], url.url, url.filename, part.mediaType)
    case .rawPart(let raw)?:
      kind = self == .anycast ? "raw" : "file"
      let text = Data(raw.data).base64EncodedString()
      fields = file(["raw", "bytes", "fileWithBytes"], text, raw.filename, part.mediaType)
    case nil: fields["text"] = .string("")
    }
    switch self {
    case .current: if !part.mediaType.isEmpty { fields["mediaType"] = .string(part.mediaType) }
    case .earlier: fields["kind"] = .string(kind)
    case .earlierProto: break
    case .anycast: fields["type"] = .string(kind)
    }
    return .object(fields)
  }

  /// `keys`: in 1.0, in 0.3, and in the schema of 0.3.
  private func file(
    _ keys: [String], _ value: String, _ name: String, _ type: String
  ) -> [String: JSONValue] {
    guard self == .earlier || self == .earlierProto else {
      return name.isEmpty
        ? [keys[0]: .string(value)] : [keys[0]: .string(value), "filename": .string(name)]
    }
    var file = [self == .earlier ? keys[1] : keys[2]: JSONValue.string(value)]
    if !name.isEmpty { file["name"] = .string(name) }
    if !type.isEmpty { file["mimeType"] = .string(type) }
    return ["file": .object(file)]
  }

  // MARK: webhooks

  private func json(_ hook: A2AHook) -> JSONValue {
    var fields: [String: JSONValue] = ["id": .string(hook.id), "url": .string(hook.url)]
    if !hook.token.isEmpty { fields["token"] = .string(hook.token) }
    if !hook.scheme.isEmpty {
      var login: [String: JSONValue] =
        self == .current
        ? ["scheme": .string(hook.scheme)] : ["schemes": .array([.string(hook.scheme)])]
      if !hook.credentials.isEmpty { login["credentials"] = .string(hook.credentials) }
      fields["authentication"] = .object(login)
    }
    switch self {
    case .current, .anycast:
      fields["taskId"] = .string(hook.taskID)
      return .object(fields)
    case .earlier:
      return .object([
        "taskId": .string(hook.taskID), "pushNotificationConfig": .object(fields),
      ])
    case .earlierProto:
      return .object([
        "name": .string("tasks/\(hook.taskID)/pushNotificationConfigs/\(hook.id)"),
        "pushNotificationConfig": .object(fields),
      ])
    }
  }
}
