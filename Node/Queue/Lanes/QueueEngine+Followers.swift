import Base
import CallRules
import ChannelMessages

// A main queue gives its configuration to its lanes, and tells its workers which lanes are in use.
extension QueueEngine {
  /// The host has checked that the stream is a node's.
  func attachFollower(_ id: UInt64, region: String, hasCallers: Bool, at now: Now) {
    guard !isLane, name.inLane(region) != nil,
      clients[id]?.identity.tenant == name.tenant
    else { return close(id, Fault(.badRequest, "only a lane can follow its own main queue")) }
    followers.add(id, region: region, hasCallers: hasCallers)
    reviewFollowers(except: id, at: now)
  }

  func receive(_ message: LaneMessage, from id: UInt64, at now: Now) {
    switch message {
    case .renew(let hasCallers): followers.update(id, hasCallers: hasCallers)
    }
    reviewFollowers(at: now)
  }

  /// Whether a lane would miss a worker, or break a limit. A lane of version 0.3.0 ignores a pause.
  private var closesLanes: Bool {
    scheduler.workers.hasWorkerWithoutLanes || table.config.needsOneQueue
      || table.config.paused
        && clients.contains { followers.contains($0.key) && !$0.value.features.hasLimits }
  }

  /// `newcomer`: a stream that is about to get its first CONFIG.
  func reviewFollowers(except newcomer: UInt64? = nil, at now: Now) {
    guard
      let audience = followers.review(
        scheduler.workers, closesLanes: closesLanes, at: now.monotonic)
    else { return }
    for (id, client) in clients.sorted(by: { $0.key < $1.key }) where client.features.hasLanes {
      let isConcerned =
        followers.contains(id)
        ? audience.followers : client.worker != nil ? audience.workers : audience.callers
      if isConcerned, id != newcomer { sendConfig(to: id, at: now) }
    }
  }
}
