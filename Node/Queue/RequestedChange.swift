public import Activity
public import AdminMessages
public import Base

/// An operator's or an owner's request to change a queue, decoded and checked.
public struct RequestedChange: Sendable {
  public let kind: QueueChangeKind
  public let change: QueueEngine.Change

  /// Throws `bad_request`, also for a field that the kind would ignore.
  public init(_ request: AdminChangeQueueRequest) throws(Fault) {
    guard let kind = QueueChangeKind(rawValue: request.change) else {
      throw Fault(.badRequest, "no change \(request.change.prefix(40))")
    }
    guard let id = request.id.isEmpty && kind != .erase ? [] : CallID.stored(request.id) else {
      throw Fault(.badRequest, CallID.rule)
    }
    if !kind.hasSelection, request.selection != nil || request.dryRun {
      throw Fault(.badRequest, "\(kind.rawValue) accepts neither a selection nor a dry run")
    }
    if kind.concernsPause, !id.isEmpty {
      throw Fault(
        .badRequest, "\(kind.rawValue) applies to a whole queue, and accepts no call's id")
    }
    self.kind = kind
    switch kind {
    case .retryDead: change = .retry(JobSelection([.dead], id: id))
    case .purgeDead: change = .purge(JobSelection([.dead], id: id))
    case .purgeWaiting: change = .purge(JobSelection([.waiting], id: id))
    case .erase: change = .erase(id)
    case .pause: change = .pause
    case .resume: change = .resume
    case .retrySelected, .purgeSelected:
      guard let message = request.selection else {
        throw Fault(
          .badRequest,
          "\(kind.rawValue) requires a selection; if a node of version 0.3.0 has dropped it, upgrade that node"
        )
      }
      let selection = try JobSelection(message, id: id)
      if request.dryRun {
        change = .count(selection)
      } else {
        change = kind == .retrySelected ? .retry(selection) : .purge(selection)
      }
    }
  }
}
