public import Base
internal import TaskMessages

/// Why a call of the agent is refused. Nothing has changed then.
public struct TaskFault: Error, Equatable, Sendable, CustomStringConvertible {
  /// The status of the agent's call. None of them is one that the Python SDK repeats SendTask for.
  public var status: GrpcStatus
  public var description: String

  init(_ status: GrpcStatus, _ description: String) {
    self.status = status
    self.description = description
  }

  static func unknown(_ taskID: String) -> TaskFault {
    taskID.isEmpty
      ? TaskFault(.invalidArgument, "task_id is required")
      : TaskFault(.notFound, "task \(taskID.prefix(Limits.taskIDBytes)) is not known here")
  }

  static func illegal(_ from: AnycastTaskStatus, _ to: AnycastTaskStatus) -> TaskFault {
    TaskFault(.failedPrecondition, "a task that is \(from) cannot become \(to)")
  }

  static let tooDeep = TaskFault(
    .invalidArgument, "data is nested too deeply for an agent to read; 30 levels are taken")

  static func tooLarge(_ name: String, _ bytes: Int) -> TaskFault {
    TaskFault(
      .resourceExhausted,
      "\(name): \(bytes) bytes; an agent can take \(Limits.taskContentBytes). Send less, or a stream, or a URL"
    )
  }
}
