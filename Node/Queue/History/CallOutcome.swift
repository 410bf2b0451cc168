import Activity
public import AdminMessages
import CallRules
import ChannelMessages

/// How a call has ended. `CallOutcomes` in admin.proto describes the cases. An error that a handler returns as its result
/// is a success to the relay. A worker's request for the skill's secret counts like any call.
public enum CallOutcome: Int, CaseIterable, Sendable {
  case succeeded, errored, refused, unknown, expired, cancelled, dead, aborted

  public var name: String { state.rawValue }

  /// `reportsErrors`: the worker is known to mark a handler's errors. nil: the call goes on in another queue.
  init?(ofEnded row: QueueCall, reportsErrors: Bool) {
    switch row.state {
    case .done where row.outcome == .unspecified: self = reportsErrors ? .succeeded : .unknown
    case .done: self = row.outcome == .refusal ? .refused : .errored
    case .dead: self = .dead
    case _ where row.code == LaneIntake.refusal.code: return nil
    case _ where row.code == "deadline_exceeded": self = .expired
    case _ where row.code == "cancelled" || row.endCause == .callerLapsed: self = .cancelled
    default: self = .aborted
    }
  }

  var state: CallState {
    switch self {
    case .succeeded: .succeeded
    case .errored: .errored
    case .refused: .refused
    case .unknown: .unknown
    case .expired: .expired
    case .cancelled: .cancelled
    case .dead: .dead
    case .aborted: .aborted
    }
  }

  var isError: Bool { self == .errored || self == .refused || self == .dead }
  var isUnanswered: Bool { self == .expired || self == .cancelled || self == .aborted }
}

/// The number of calls with each outcome.
public struct OutcomeCounts: Sendable, Equatable {
  private var counts = SIMD8<Int>()

  public init() {}

  public subscript(outcome: CallOutcome) -> Int {
    get { counts[outcome.rawValue] }
    set { counts[outcome.rawValue] = newValue }
  }

  public static func += (sum: inout Self, more: Self) { sum.counts &+= more.counts }
  static func -= (rest: inout Self, part: Self) { rest.counts &-= part.counts }

  public var message: AdminCallOutcomes {
    func count(_ outcome: CallOutcome) -> UInt64 { UInt64(self[outcome]) }
    return AdminCallOutcomes(
      succeeded: count(.succeeded), errored: count(.errored), refused: count(.refused),
      unknown: count(.unknown), expired: count(.expired), cancelled: count(.cancelled),
      dead: count(.dead), aborted: count(.aborted))
  }
}
