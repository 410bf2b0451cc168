public import AgentBase
import ChannelMessages

/// How far a call has come. All but `id`, `progress` and `question` is the relay's word.
public struct CallStatus: Sendable, Equatable {
  public enum State: String, Sendable {
    /// The call was never stored, or is no longer.
    case unknown
    /// By its caller, before a retry, or until `question` has an answer.
    case delayed
    case waiting, running, succeeded, failed, cancelled
    case deadLetter = "dead_letter"
  }
  /// The last turn of a call cancels its children, and runs its skill's abort hook.
  public enum LastTurn: String, Sendable {
    /// The children may still run, as no worker of the skill has finished the turn.
    case pending
    case done, failed
  }

  public var state: State
  /// The number of attempts so far.
  public var attempt: Int
  /// The newest report of the latest attempt, also after that attempt has ended.
  public var progress: Payload?
  /// The state in words.
  public var detail: String
  /// The error code of a call that has failed; otherwise empty.
  public var code: String
  /// The call's id, for `posthouse queue call`.
  public var id: String
  /// The question for whose answer the call waits.
  public var question: Question?
  /// nil: the call is open, or has needed no last turn.
  public var lastTurn: LastTurn?

  init(_ response: QueueResponse, id: String = "", progress: Payload?, question: Question? = nil) {
    self.id = id
    self.question = question
    state =
      switch response.stage {
      case .waiting: .waiting
      case .delayed, .asking: .delayed
      case .running: .running
      case .succeeded: .succeeded
      case .failed: .failed
      case .cancelled: .cancelled
      case .deadLetter: .deadLetter
      default: .unknown
      }
    lastTurn =
      switch response.lastTurnStage {
      case .unspecified: nil
      case .succeeded: .done
      case .failed, .cancelled, .deadLetter: .failed
      default: .pending
      }
    attempt = Int(clamping: response.attempt)
    self.progress = progress
    detail = response.reason
    code = response.code == "deadline_exceeded" ? "timeout" : response.code
  }
}
