public import AgentBase
import ChannelMessages

/// How far a call has come. All but `progress` is the relay's word.
public struct CallStatus: Sendable, Equatable {
  public enum State: String, Sendable {
    /// The call was never stored, or is no longer.
    case unknown
    /// By its caller, or before a retry.
    case delayed
    case waiting, running, succeeded, failed, cancelled
    case deadLetter = "dead_letter"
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

  init(_ response: QueueResponse, progress: Payload?) {
    state =
      switch response.stage {
      case .waiting: .waiting
      case .delayed: .delayed
      case .running: .running
      case .succeeded: .succeeded
      case .failed: .failed
      case .cancelled: .cancelled
      case .deadLetter: .deadLetter
      default: .unknown
      }
    attempt = Int(clamping: response.attempt)
    self.progress = progress
    detail = response.reason
    code = response.code == "deadline_exceeded" ? "timeout" : response.code
  }
}
