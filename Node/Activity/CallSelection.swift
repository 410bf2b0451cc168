public import AdminMessages
public import Base

/// A checked `AdminCallFilter`.
public struct CallSelection: Sendable {
  /// A wait or a run of this length counts as slow.
  public static let slow = Interval.seconds(1)

  /// nil: any call.
  public let id: [UInt8]?
  public let limit: Int
  public let states: Set<CallState>
  /// The least time that a call has spent waiting and running.
  public let minimumTime: Interval

  /// Throws `bad_request`.
  public init(_ filter: AdminCallFilter) throws(Fault) {
    guard let id = filter.id.isEmpty ? [] : CallID.stored(filter.id.lowercased()) else {
      throw Fault(.badRequest, CallID.rule)
    }
    self.id = id.isEmpty ? nil : id
    limit = min(Int(filter.limit), Limits.queueListRows)
    minimumTime = filter.state == "slow" ? Self.slow : .seconds(0)
    states = Set(try Self.states(named: filter.state))
  }

  /// Selects everything that is known of one call.
  public init(id: [UInt8]) {
    self.id = id
    limit = Limits.queueListRows
    minimumTime = .seconds(0)
    states = Set(CallState.allCases)
  }

  private static func states(named name: String) throws(Fault) -> [CallState] {
    switch name {
    case "", "slow": return CallState.allCases
    case "open": return CallState.allCases.filter(\.isOpen)
    case "failed": return CallState.allCases.filter(\.isFailure)
    default:
      if let state = CallState(rawValue: name) { return [state] }
      let names = ["open", "failed", "slow"] + CallState.allCases.map(\.rawValue)
      throw Fault(.badRequest, "a call's state is one of: \(names.joined(separator: ", "))")
    }
  }
}
