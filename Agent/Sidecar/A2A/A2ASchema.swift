internal import Base
internal import Codec
internal import Json
internal import WellKnownMessages

/// The messages of A2A's two protobuf schemas, as far as the agent reads and writes them, and the way between their bytes and
/// JSON: so gRPC shares everything with the other bindings. Names are those of protobuf's JSON, numbers those of
/// `specification/a2a.proto` at github.com/a2aproject/A2A (Apache-2.0).
struct A2ASchema: Sendable {
  /// `lf.a2a.v1`, version 1.0.
  static let current = A2ASchema(
    """
    SendMessageRequest: tenant 1 text, message 2 Message, configuration 3 SendMessageConfiguration, metadata 4 Struct
    SendMessageConfiguration: acceptedOutputModes 1 *text, taskPushNotificationConfig 2 \
    TaskPushNotificationConfig, historyLength 3 int, returnImmediately 4 bool
    GetTaskRequest: tenant 1 text, id 2 text, historyLength 3 int
    CancelTaskRequest: tenant 1 text, id 2 text
    SubscribeToTaskRequest: id 2 text
    ListTasksRequest: contextId 2 text, status 3 TaskState, pageSize 4 int, pageToken 5 text, \
    historyLength 6 int, statusTimestampAfter 7 Timestamp, includeArtifacts 8 bool
    ListTasksResponse: tasks 1 *Task, nextPageToken 2 text, pageSize 3 int, totalSize 4 int
    GetTaskPushNotificationConfigRequest: taskId 2 text, id 3 text
    DeleteTaskPushNotificationConfigRequest: taskId 2 text, id 3 text
    ListTaskPushNotificationConfigsRequest: taskId 1 text, pageSize 2 int, pageToken 3 text
    ListTaskPushNotificationConfigsResponse: configs 1 *TaskPushNotificationConfig, nextPageToken 2 text
    TaskPushNotificationConfig: tenant 1 text, id 2 text, taskId 3 text, url 4 text, token 5 text, \
    authentication 6 AuthenticationInfo
    AuthenticationInfo: scheme 1 text, credentials 2 text
    GetExtendedAgentCardRequest:
    SendMessageResponse: task 1 Task, message 2 Message
    StreamResponse: task 1 Task, message 2 Message, statusUpdate 3 TaskStatusUpdateEvent, \
    artifactUpdate 4 TaskArtifactUpdateEvent
    Task: id 1 text, contextId 2 text, status 3 TaskStatus, artifacts 4 *Artifact, history 5 *Message, \
    metadata 6 Struct
    TaskStatus: state 1 TaskState, message 2 Message, timestamp 3 Timestamp
    Message: messageId 1 text, contextId 2 text, taskId 3 text, role 4 Role, parts 5 *Part, metadata 6 Struct, \
    extensions 7 *text, referenceTaskIds 8 *text
    Part: text 1 text, raw 2 bytes, url 3 text, data 4 Value, metadata 5 Struct, filename 6 text, mediaType 7 text
    Artifact: artifactId 1 text, name 2 text, description 3 text, parts 4 *Part, metadata 5 Struct, \
    extensions 6 *text
    TaskStatusUpdateEvent: taskId 1 text, contextId 2 text, status 3 TaskStatus
    TaskArtifactUpdateEvent: taskId 1 text, contextId 2 text, artifact 3 Artifact, append 4 bool, lastChunk 5 bool
    Empty:
    """, canceled: "TASK_STATE_CANCELED")

  /// `a2a.v1`, version 0.3.
  static let earlier = A2ASchema(
    """
    SendMessageRequest: message 1 Message, configuration 2 SendMessageConfiguration, metadata 3 Struct
    SendMessageConfiguration: acceptedOutputModes 1 *text, pushNotification 2 PushNotificationConfig, \
    historyLength 3 int, blocking 4 bool
    GetTaskRequest: name 1 text, historyLength 2 int
    CancelTaskRequest: name 1 text
    TaskSubscriptionRequest: name 1 text
    CreateTaskPushNotificationConfigRequest: parent 1 text, configId 2 text, config 3 TaskPushNotificationConfig
    GetTaskPushNotificationConfigRequest: name 1 text
    DeleteTaskPushNotificationConfigRequest: name 1 text
    ListTaskPushNotificationConfigRequest: parent 1 text, pageSize 2 int, pageToken 3 text
    ListTaskPushNotificationConfigResponse: configs 1 *TaskPushNotificationConfig, nextPageToken 2 text
    TaskPushNotificationConfig: name 1 text, pushNotificationConfig 2 PushNotificationConfig
    PushNotificationConfig: id 1 text, url 2 text, token 3 text, authentication 4 AuthenticationInfo
    AuthenticationInfo: schemes 1 *text, credentials 2 text
    GetAgentCardRequest:
    SendMessageResponse: task 1 Task, message 2 Message
    StreamResponse: task 1 Task, message 2 Message, statusUpdate 3 TaskStatusUpdateEvent, \
    artifactUpdate 4 TaskArtifactUpdateEvent
    Task: id 1 text, contextId 2 text, status 3 TaskStatus, artifacts 4 *Artifact, history 5 *Message, \
    metadata 6 Struct
    TaskStatus: state 1 TaskState, message 2 Message, timestamp 3 Timestamp
    Message: messageId 1 text, contextId 2 text, taskId 3 text, role 4 Role, content 5 *Part, metadata 6 Struct, \
    extensions 7 *text
    Part: text 1 text, file 2 FilePart, data 3 DataPart, metadata 4 Struct
    FilePart: fileWithUri 1 text, fileWithBytes 2 bytes, mimeType 3 text, name 4 text
    DataPart: data 1 Struct
    Artifact: artifactId 1 text, name 3 text, description 4 text, parts 5 *Part, metadata 6 Struct, \
    extensions 7 *text
    TaskStatusUpdateEvent: taskId 1 text, contextId 2 text, status 3 TaskStatus, final 4 bool
    TaskArtifactUpdateEvent: taskId 1 text, contextId 2 text, artifact 3 Artifact, append 4 bool, lastChunk 5 bool
    Empty:
    """, canceled: "TASK_STATE_CANCELLED")

  struct Field {
    var name: String
    var number: UInt32
    var type: String
    var isRepeated: Bool
  }

  private(set) var messages: [String: [Field]] = [:]
  private(set) var enums: [String: [String]]

  /// `canceled`: the name of that state, which the schemas spell in two ways.
  private init(_ text: String, canceled: String) {
    enums = [
      "Role": ["ROLE_UNSPECIFIED", "ROLE_USER", "ROLE_AGENT"],
      "TaskState": [
        "TASK_STATE_UNSPECIFIED", "TASK_STATE_SUBMITTED", "TASK_STATE_WORKING",
        "TASK_STATE_COMPLETED", "TASK_STATE_FAILED", canceled, "TASK_STATE_INPUT_REQUIRED",
        "TASK_STATE_REJECTED", "TASK_STATE_AUTH_REQUIRED",
      ],
    ]
    for line in text.split(separator: "\n") {
      let parts = line.split(separator: ":", maxSplits: 1)
      messages[String(parts[0])] = parts.dropFirst().joined().split(separator: ",").map { field in
        let words = field.split(separator: " ")
        return Field(
          name: String(words[0]), number: UInt32(words[1])!, type: words[2].filter { $0 != "*" },
          isRepeated: words[2].hasPrefix("*"))
      }
    }
  }

  /// The name of an enum's value; nil: it has none.
  func name(of number: Int, in type: String) -> String? {
    enums[type].flatMap { $0.indices.contains(number) ? $0[number] : nil }
  }

  /// The JSON of a message's bytes, within the bounds of a JSON body. Fields that are not named here are passed over.
  func json(_ bytes: [UInt8], as type: String) throws(A2AFault) -> JsonValue {
    var reader = A2AWireReader(self, bytes)
    do throws(WireError) {
      return try reader.message(type, in: bytes.indices, depth: 0)
    } catch {
      throw A2AFault(.parameters, reader.excess ?? "the message is no valid \(type)")
    }
  }

  // MARK: writing

  /// The bytes of a message. JSON that is not in the schema is left out.
  func bytes(_ json: JsonValue, as type: String) -> [UInt8] {
    var out = ByteWriter()
    for field in messages[type] ?? [] {
      guard let value = json[field.name], value != .null || field.type == "Value" else { continue }
      if field.isRepeated {
        guard case .array(let items) = value else { continue }
        for item in items { write(item, field, &out) }
      } else {
        write(value, field, &out)
      }
    }
    return out.array
  }

  private func write(_ value: JsonValue, _ field: Field, _ out: inout ByteWriter) {
    switch (field.type, value) {
    case ("text", .string(let text)): out.append(field: field.number, Array(text.utf8))
    case ("int", .integer(let number)): out.append(field: field.number, UInt64(max(number, 0)))
    case ("bool", .bool(let isTrue)): if isTrue { out.append(field: field.number, 1) }
    case ("bytes", .string(let text)):
      out.append(field: field.number, StandardBase64.decode(text) ?? [])
    case ("Value", _): out.append(field: field.number, value.proto.encoded())
    case ("Struct", _):
      if case .structValue(let fields)? = value.proto.kind {
        out.append(field: field.number, fields.encoded())
      }
    case ("Timestamp", .string(let text)):
      let at = Instant(iso8601: text)?.nanoseconds ?? 0
      let time = ProtoTimestamp(
        seconds: at / 1_000_000_000, nanos: Int32(at % 1_000_000_000))
      out.append(field: field.number, time.encoded())
    case (let type, .string(let name)) where enums[type] != nil:
      out.append(field: field.number, UInt64(enums[type]?.firstIndex(of: name) ?? 0))
    case (let type, .object): out.append(field: field.number, bytes(value, as: type))
    default: break
    }
  }
}
