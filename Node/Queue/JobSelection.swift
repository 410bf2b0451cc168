public import Activity
public import AdminMessages
public import Base
import ChannelMessages

/// The stored calls that an operator retries or purges. A call must match every field that is set.
public struct JobSelection: Sendable, Equatable {
  public var states: Set<CallState>
  /// Empty: any call.
  public var id: [UInt8]
  /// When the call has failed; for a waiting call, when it was submitted.
  public var unixMilliseconds = Int64.min..<Int64.max
  public var tenant: String?
  public var agent: AgentName?
  /// The skill's `version` at the last worker at which the call has failed.
  public var workerVersion: ExactText?

  public init(_ states: Set<CallState>, id: [UInt8] = []) {
    self.states = states
    self.id = id
  }

  /// Throws `bad_request`.
  public init(_ message: AdminJobSelection, id: [UInt8]) throws(Fault) {
    let named = message.states.compactMap(CallState.init).filter(CallState.selectable.contains)
    guard !named.isEmpty, named.count == message.states.count else {
      let known = CallState.selectable.map(\.rawValue).joined(separator: ", ")
      throw Fault(.badRequest, "a selection of calls has one or more of these states: \(known)")
    }
    self.init(Set(named), id: id)
    let start = message.sinceUnixNs / 1_000_000
    let end = message.untilUnixNs == 0 ? .max : message.untilUnixNs / 1_000_000
    guard start <= end else { throw Fault(.badRequest, "the selected time ends before it begins") }
    unixMilliseconds = start..<end
    if !message.tenant.isEmpty { tenant = message.tenant }
    if !message.agent.isEmpty { agent = AgentName(message.agent) }
    if !message.workerVersion.isEmpty { workerVersion = ExactText(message.workerVersion) }
  }

  func includes(_ row: QueueCall) -> Bool {
    guard row.state == .waiting || !row.state.isOpen && row.keepsInput,
      let state = row.state == .waiting
        ? (row.isAsking ? .asking : .waiting)
        : CallOutcome(ofEnded: row, reportsErrors: true)?.state
    else { return false }
    // Purging a backlog must not leave the children of its calls running.
    if row.isLastTurn, row.state == .waiting, id.isEmpty { return false }
    return states.contains(state) && unixMilliseconds.contains(time(of: row))
      && tenant ?? row.tenant == row.tenant && (agent == nil || agent == AgentName(row.agent))
      && matchesVersion(row.workerVersion)
  }

  func mayInclude(_ line: LineKey) -> Bool {
    switch line.kind {
    case .finished: false
    case .failed: !states.isSubset(of: [.waiting, .asking, .dead])
    case .dead: states.contains(.dead)
    default: !states.isDisjoint(with: [.waiting, .asking]) && tenant ?? line.tenant == line.tenant
    }
  }

  private func time(of row: QueueCall) -> Int64 {
    if row.state == .waiting { return row.createdUnixMs }
    // A dead letter of version 0.3.0 has only the end of its retention.
    return row.failedUnixMs != 0
      ? row.failedUnixMs : row.untilUnixMs - Limits.queueKeepSeconds * 1_000
  }

  /// A worker states the library's version behind the skill's, as in "2 (posthouse 0.4.0)".
  private func matchesVersion(_ stated: String) -> Bool {
    guard let workerVersion else { return true }
    return workerVersion == ExactText(stated)
      || stated.utf8.starts(with: "\(workerVersion.text) (posthouse ".utf8)
  }
}
