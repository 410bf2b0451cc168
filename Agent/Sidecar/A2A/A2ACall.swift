internal import Base
internal import Codec
internal import Digest
internal import TaskMessages

/// A call over A2A, whatever binding and version it came by.
enum A2ACall {
  case send(A2AMessage, isStreamed: Bool)
  case task(String, history: Int?)
  case tasks(A2AQuery)
  case cancel(String)
  case follow(String)
  case setHook(A2AHook)
  case hook(taskID: String, id: String)
  case hooks(taskID: String)
  case deleteHook(taskID: String, id: String)
  case extendedCard

  /// The answer is a stream of events.
  var isStreamed: Bool {
    switch self {
    case .send(_, let isStreamed): isStreamed
    case .follow: true
    default: false
    }
  }
}

/// A message for the agent, and how its sender wants the answer.
struct A2AMessage {
  var message: AnycastMessage
  var caller = Caller.anonymous
  /// The task that it goes on with; empty: it begins one.
  var taskID = ""
  var contextID = ""
  var skillID = ""
  var tenant = ""
  /// False: the task is answered as it is.
  var waits = true
  /// The answer is always a task, never words alone.
  var requiresTask = false
  var history: Int?
  var hook: A2AHook?

  /// Equal for a message and its repetitions; nil: it has no id. Conformance suites reuse one id for different messages.
  var fingerprint: [UInt8]? {
    if message.messageID.isEmpty { return nil }
    // The annex of the request may differ between attempts, by trace ids for instance.
    var content = message
    content.parts[.request] = [:]
    let labels = [caller.name, taskID, contextID, skillID, tenant].flatMap { sha256(utf8: $0) }
    return sha256(labels + content.encoded())
  }
}

/// The filter and the page of a ListTasks call.
struct A2AQuery: Equatable {
  var caller = Caller.anonymous
  var contextID = ""
  var status: AnycastTaskStatus?
  /// Tasks that have changed since. Wall time.
  var since: Instant?
  var size = Limits.a2aPage
  /// Where the page before ended; empty: this is the first.
  var token = ""
  var history: Int?
  var hasArtifacts = false
}

/// A webhook that is told what happens to a task.
struct A2AHook: Equatable, Sendable {
  var taskID = ""
  var id = ""
  var url: String
  var tenant = ""
  /// Goes along as `X-A2A-Notification-Token`.
  var token = ""
  /// For the field `Authorization`.
  var scheme = ""
  var credentials = ""
  /// Its receiver speaks A2A 0.3: it gets the whole task each time.
  var isEarlier = false

  /// The same as it is read back: its secrets go to the webhook's server only.
  var withoutSecrets: A2AHook {
    var shown = self
    shown.token = ""
    shown.credentials = ""
    return shown
  }
}

/// A task as callers see it.
struct A2ATask {
  var task: AnycastTask
  /// The agent's word that came with the present status.
  var note: AnycastMessage?
}

enum A2AReply {
  case task(A2ATask)
  /// The answer to a message; `task` is the answer to a question about one.
  case sent(A2ATask)
  /// The agent has answered at once, with words alone.
  case message(AnycastMessage, contextID: String)
  case tasks(A2APage)
  case hook(A2AHook)
  case hooks([A2AHook])
  case done
}

struct A2APage {
  var tasks: [A2ATask]
  /// For the next page; empty: this is the last one.
  var token: String
  var size: Int
  /// Tasks on all pages.
  var total: Int
  var hasArtifacts: Bool
}

/// Something that has happened to a task.
enum A2AEvent {
  /// The task as it stands: the first event of each stream.
  case task(A2ATask)
  case status(AnycastTaskStatus, AnycastMessage?, at: Instant)
  /// `continues`: the parts belong behind those of the same artifact that came before.
  case artifact(AnycastArtifact, continues: Bool, isLast: Bool)

  /// Bytes, roughly.
  var size: Int {
    switch self {
    case .task(let task): task.task.encodedSize
    case .status(_, let message, _): 64 + (message?.encodedSize ?? 0)
    case .artifact(let artifact, _, _): 64 + artifact.encodedSize
    }
  }
}

/// The task and context that an event is about.
struct A2ASubject {
  var taskID: String
  var contextID: String
}

extension AnycastTaskStatus {
  /// Completed, failed, canceled or rejected.
  var isTerminal: Bool { [.completed, .failed, .canceled, .rejected].contains(self) }
  /// The agent works on the task, or will.
  var isBusy: Bool { self == .submitted || self == .working }
}
