internal import Codec
public import TaskMessages

/// The states that a task may pass from and to, and what agents can read.
enum TaskRules {
  static func isTerminal(_ status: AnycastTaskStatus) -> Bool {
    switch status {
    case .completed, .failed, .canceled, .rejected: true
    default: false
    }
  }

  /// Whether an executor may report this. An agent may end a task that it never called working. The same state again is
  /// allowed, and changes nothing.
  static func allows(_ from: AnycastTaskStatus, _ to: AnycastTaskStatus) -> Bool {
    if from == to { return true }
    if isTerminal(from) { return false }
    return switch to {
    case .working, .inputRequired, .authRequired, .completed, .failed, .canceled, .rejected: true
    default: false
    }
  }

  /// The same for a sender's daemon of upstream: it acknowledges a report that it does not allow, and forgets it.
  static func upstreamAllows(_ from: AnycastTaskStatus, _ to: AnycastTaskStatus) -> Bool {
    switch from {
    case .submitted: [.working, .rejected, .canceled].contains(to)
    case .working: [.completed, .failed, .canceled, .inputRequired].contains(to)
    case .inputRequired: [.working, .canceled].contains(to)
    default: false
    }
  }

  /// False when data is nested deeper than protobuf's readers go. Agents get messages and artifacts one level deeper than they
  /// send them: one that cannot be read would stay in front of all others.
  static func isReadable(_ messages: [AnycastMessage], _ artifacts: [AnycastArtifact]) -> Bool {
    let parts = messages.flatMap(\.parts) + artifacts.flatMap(\.parts)
    guard parts.contains(where: { if case .dataPart? = $0.content { true } else { false } }) else {
      return true
    }
    let task = AnycastTask(messages: messages, artifacts: artifacts)
    let answer = AnycastGetTaskResponse(task: task).encoded()
    return (try? AnycastGetTaskResponse(decoding: answer)) != nil
  }
}

extension AnycastTaskStatus {
  /// The task goes on when its sender answers or authenticates.
  public var awaitsSender: Bool { self == .inputRequired || self == .authRequired }
  /// The status in AgentAnycast's published schema, which has no AUTH_REQUIRED.
  public var published: AnycastTaskStatus { self == .authRequired ? .inputRequired : self }
}
