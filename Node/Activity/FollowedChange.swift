public import AdminMessages

/// Adds up the answers to a change of a skill's queues, until none of them works on it any more.
public struct FollowedChange: Sendable {
  /// The `change` of a request that only asks for progress. An older node refuses it, and so cannot repeat the change.
  public static let verb: String = "follow"

  /// The request to send; nil: `sum` is final.
  public private(set) var next: AdminChangeQueueRequest?
  public private(set) var sum: AdminChangeQueueResponse = AdminChangeQueueResponse()

  public init(_ request: AdminChangeQueueRequest) {
    next = request
    next?.acceptsRunning = true
  }

  /// Takes the answer to `next`.
  public mutating func receive(_ answer: AdminChangeQueueResponse) {
    sum.calls &+= answer.calls
    sum.missing += answer.missing
    sum.running = answer.running
    guard let asked = next.take(), !answer.running.isEmpty else { return }
    // With an id, the first queue that has the call ends the wait. An erasure needs all queues.
    let id: String = asked.change == QueueChangeKind.erase.rawValue ? "" : asked.id
    next = AdminChangeQueueRequest(
      name: asked.name, change: Self.verb, id: id, acceptsRunning: true,
      running: answer.running.map { AdminRunningChange(lane: $0.lane, ticket: $0.ticket) })
  }
}

extension AdminRunningChange {
  /// The change and its progress, for people.
  public var summary: String {
    let action: String = dryRun ? "count" : String(change.prefix { $0 != "_" })
    let subject: String = lane.isEmpty ? action : "\(action) in lane \(lane)"
    guard started else { return "\(subject): waiting for the queue's load or an earlier change" }
    return "\(subject): \(visited) of \(total) calls checked, \(matched) selected"
  }
}
