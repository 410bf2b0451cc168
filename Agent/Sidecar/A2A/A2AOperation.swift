internal import Base
internal import FoundationEssentials
internal import Json
internal import TaskMessages

/// The operations of A2A by their names in JSON-RPC and gRPC, and how their parameters are read. The bindings bring these as
/// JSON, whatever they came as.
enum A2AOperation: String, CaseIterable {
  case send = "SendMessage"
  case sendStreaming = "SendStreamingMessage"
  case getTask = "GetTask"
  case listTasks = "ListTasks"
  case cancelTask = "CancelTask"
  case subscribe = "SubscribeToTask"
  case createHook = "CreateTaskPushNotificationConfig"
  case getHook = "GetTaskPushNotificationConfig"
  case listHooks = "ListTaskPushNotificationConfigs"
  case deleteHook = "DeleteTaskPushNotificationConfig"
  case extendedCard = "GetExtendedAgentCard"

  /// The names of A2A 0.3 in JSON-RPC.
  static let earlier: [String: A2AOperation] = [
    "message/send": .send, "message/stream": .sendStreaming, "tasks/get": .getTask,
    "tasks/list": .listTasks, "tasks/cancel": .cancelTask, "tasks/resubscribe": .subscribe,
    "tasks/pushNotificationConfig/set": .createHook,
    "tasks/pushNotificationConfig/get": .getHook,
    "tasks/pushNotificationConfig/list": .listHooks,
    "tasks/pushNotificationConfig/delete": .deleteHook,
    "agent/getAuthenticatedExtendedCard": .extendedCard,
  ]

  /// `isStrict`: fields that A2A requires must be there, though the agent needs them not.
  func call(
    _ parameters: JsonValue, _ form: A2AForm, isStrict: Bool = true
  ) throws(A2AFault) -> A2ACall {
    let p = form == .current || form == .earlierProto ? parameters.camelCased : parameters
    switch self {
    case .send, .sendStreaming:
      return .send(try Self.message(p, form, isStrict), isStreamed: self == .sendStreaming)
    case .getTask: return .task(try Self.taskID(p), history: try Self.count(p, "historyLength"))
    case .cancelTask: return .cancel(try Self.taskID(p))
    case .subscribe: return .follow(try Self.taskID(p))
    case .listTasks: return .tasks(try Self.query(p))
    case .createHook:
      let source = p["config"] ?? p
      guard var hook = try Self.hook(source["pushNotificationConfig"] ?? source) else {
        throw .parameter("url", "is required")
      }
      let (taskID, id) = try Self.hookNames(p, form)
      hook.taskID = taskID
      if hook.id.isEmpty { hook.id = id }
      hook.isEarlier = form != .current
      return .setHook(hook)
    case .getHook, .deleteHook:
      let (taskID, id) = try Self.hookNames(p, form)
      return self == .getHook
        ? .hook(taskID: taskID, id: id) : .deleteHook(taskID: taskID, id: id)
    case .listHooks: return .hooks(taskID: try Self.hookNames(p, form).taskID)
    case .extendedCard:
      // 1.0 asks for another fault where the card promises none.
      if form == .current { return .extendedCard }
      throw A2AFault(.noExtendedCard, "this agent shows all callers the same card")
    }
  }

  // MARK: parameters

  private static func message(
    _ p: JsonValue, _ form: A2AForm, _ isStrict: Bool
  ) throws(A2AFault) -> A2AMessage {
    let json = p["message"]
    var sent = A2AMessage(message: try form.message(json))
    if isStrict {
      if sent.message.messageID.isEmpty { throw .parameter("message.messageId", "is required") }
      let roles = ["user", "agent", "ROLE_USER", "ROLE_AGENT"]
      guard roles.contains(json?["role"]?.text ?? "") else {
        throw .parameter("message.role", "is required, and is that of a user or an agent")
      }
    }
    sent.taskID = json?["taskId"]?.text ?? ""
    sent.contextID = json?["contextId"]?.text ?? ""
    sent.skillID = p["target_skill_id"]?.text ?? ""
    let annex = try A2AForm.members(["metadata", "tenant"], of: p)
    sent.message.parts[.request] = annex
    sent.tenant = annex["tenant"]?.text ?? ""
    sent.requiresTask = form == .anycast
    guard let settings = p["configuration"], case .object = settings else { return sent }
    sent.history = try count(settings, "historyLength")
    sent.waits = settings["returnImmediately"]?.truth != true
    // In the schema of 0.3 a field that is left out is false.
    if let isBlocking = settings["blocking"]?.truth ?? (form == .earlierProto ? false : nil) {
      sent.waits = isBlocking
    }
    sent.hook = try hook(
      settings["taskPushNotificationConfig"] ?? settings["pushNotificationConfig"]
        ?? settings["pushNotification"])
    sent.hook?.isEarlier = form != .current
    return sent
  }

  private static func taskID(_ p: JsonValue) throws(A2AFault) -> String {
    if let id = p["id"]?.text, !id.isEmpty { return id }
    // 0.3 over gRPC: `tasks/ID`.
    if let name = p["name"]?.text?.split(separator: "/"), name.count == 2 { return String(name[1]) }
    throw .parameter("id", "is required")
  }

  /// The ids of a webhook's task, and of the webhook.
  private static func hookNames(
    _ p: JsonValue, _ form: A2AForm
  ) throws(A2AFault) -> (taskID: String, id: String) {
    if let path = (p["name"] ?? p["parent"])?.text?.split(separator: "/"), path.count >= 2 {
      return (String(path[1]), path.count > 3 ? String(path[3]) : p["configId"]?.text ?? "")
    }
    let isEarlier = form == .earlier
    let taskID = (p["taskId"] ?? (isEarlier ? p["id"] : nil))?.text ?? ""
    if taskID.isEmpty { throw .parameter("taskId", "is required") }
    let id = isEarlier ? p["pushNotificationConfigId"] : p["id"] ?? p["configId"]
    return (taskID, id?.text ?? "")
  }

  private static func hook(_ json: JsonValue?) throws(A2AFault) -> A2AHook? {
    guard let json, let url = json["url"]?.text, !url.isEmpty else { return nil }
    var hook = A2AHook(url: url)
    hook.id = json["id"]?.text ?? ""
    hook.tenant = json["tenant"]?.text ?? ""
    hook.token = json["token"]?.text ?? ""
    let login = json["authentication"]
    if case .array(let schemes)? = login?["schemes"] {
      hook.scheme = schemes.first?.text ?? ""
    } else {
      hook.scheme = login?["scheme"]?.text ?? ""
    }
    hook.credentials = login?["credentials"]?.text ?? ""
    let words = [hook.id, hook.url, hook.tenant, hook.token, hook.scheme, hook.credentials]
    guard words.reduce(0, { $0 + $1.utf8.count }) <= Limits.a2aHookBytes,
      words.allSatisfy({ $0.utf8.allSatisfy { $0 >= 0x20 && $0 < 0x7f } })
    else { throw .parameter("url", "the webhook's fields are too long, or not printable") }
    return hook
  }

  private static func query(_ p: JsonValue) throws(A2AFault) -> A2AQuery {
    var query = A2AQuery()
    query.contextID = p["contextId"]?.text ?? ""
    query.token = p["pageToken"]?.text ?? ""
    query.history = try count(p, "historyLength")
    query.hasArtifacts = p["includeArtifacts"]?.truth ?? false
    if let size = try count(p, "pageSize") {
      guard (1...Limits.a2aMostPage).contains(size) else {
        throw .parameter("pageSize", "1 to \(Limits.a2aMostPage) tasks are on a page, not \(size)")
      }
      query.size = size
    }
    if let name = p["status"]?.text, !name.isEmpty, name != "TASK_STATE_UNSPECIFIED" {
      query.status = A2AForm.status(A2AForm.stateName(.string(name)))
      if query.status == nil { throw .parameter("status", "\(name.prefix(40)) is no state") }
    }
    if let text = p["statusTimestampAfter"]?.text {
      query.since = Instant(iso8601: text)
      if query.since == nil { throw .parameter("statusTimestampAfter", "is no time of ISO 8601") }
    }
    return query
  }

  private static func count(_ p: JsonValue, _ name: String) throws(A2AFault) -> Int? {
    guard let json = p[name], json != .null else { return nil }
    // Protobuf's JSON and a URL have numbers as text.
    let written = json.whole.map { Int($0) } ?? json.text.flatMap { Int($0) }
    guard let number = written, (0...Int(Int32.max)).contains(number) else {
      throw .parameter(name, "is a whole number from 0")
    }
    return number
  }
}

extension Instant {
  /// Reads `2026-11-21T04:02:25.123Z`; the fraction may be missing.
  init?(iso8601 text: String) {
    let exact = Date.ISO8601FormatStyle(includingFractionalSeconds: true)
    guard let date = (try? exact.parse(text)) ?? (try? Date.ISO8601FormatStyle().parse(text))
    else { return nil }
    let seconds = date.timeIntervalSince1970
    guard abs(seconds) < 9e9 else { return nil }
    self.init(nanoseconds: Int64((seconds * 1_000).rounded()) * 1_000_000)
  }
}
