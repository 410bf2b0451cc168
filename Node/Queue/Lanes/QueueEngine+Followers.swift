import Base
import ChannelMessages

// A main queue gives its configuration to its lanes, and tells its workers which lanes are in use.
extension QueueEngine {
  /// The host has checked that the stream is a node's.
  mutating func attachFollower(_ id: UInt64, _ open: QueueRequest, at now: Now) {
    guard !isLane, open.worker == 0, name.inLane(open.follower) != nil,
      clients[id]?.identity.tenant == name.tenant
    else { return close(id, Fault(.badRequest, "only a lane can follow its own main queue")) }
    followers.add(id, region: open.follower, hasCallers: open.hasCallers)
    reviewFollowers(except: id, at: now)
  }

  mutating func receive(_ request: QueueRequest, fromFollower id: UInt64, at now: Now) throws(Fault)
  {
    guard request.kind == .renew else {
      throw Fault(.badRequest, "a lane cannot send requests of kind \(request.kind.rawValue)")
    }
    followers.update(id, hasCallers: request.hasCallers)
    reviewFollowers(at: now)
  }

  /// `newcomer`: a stream that is about to get its first CONFIG.
  mutating func reviewFollowers(except newcomer: UInt64? = nil, at now: Now) {
    guard let audience = followers.review(scheduler.workers, at: now.monotonic) else { return }
    for (id, client) in clients.sorted(by: { $0.key < $1.key }) where client.knowsLanes {
      let isConcerned =
        followers.contains(id)
        ? audience.followers : client.worker != nil ? audience.workers : audience.callers
      if isConcerned, id != newcomer { sendConfig(to: id, at: now) }
    }
  }
}
