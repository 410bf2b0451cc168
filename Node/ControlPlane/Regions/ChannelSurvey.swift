import ClusterMessages
import DataPlane
import Digest
import Engine
import NodeCore
import PeerRpc
import Token

/// Finds the slots in which one tenant has channels on this node: stored, registered, in memory, or used by a session.
///
/// Requests pass from sessions to shards, and from shards to the disk. The survey looks in the same order, so it finds
/// every channel that a loop has admitted before that loop took the map.
final class ChannelSurvey: Sendable {

  private let plane: DataPlaneHost
  private var node: NodeContext { plane.node }
  private let org: String
  private let revision: UInt64
  private let prefixes: [String]
  private let found = Guarded<[UInt16: String]>([:])
  private let isLate = Guarded(false)
  private let reply: ClusterCalls.Answer<ClusterSurveyResponse>

  private init(
    _ plane: DataPlaneHost, _ request: ClusterSurveyRequest,
    _ reply: @escaping ClusterCalls.Answer<ClusterSurveyResponse>
  ) {
    self.plane = plane
    self.reply = reply
    org = request.tenant
    revision = request.revision
    prefixes = [org + "/"] + SlimChannel.prefixes(org)
  }

  /// Before the node listens for others.
  static func serve(on local: LocalNode, maps: MapReceiver) {
    local.calls.serve(ClusterService.survey) { [unowned local, unowned maps] request, _, reply in
      guard isOrgName(request.tenant)
      else { return reply(.failure(Fault(.badRequest, "a survey requires the name of a tenant"))) }
      local.loop.post {
        guard local.status.phase == .proved, !local.status.isSealed else {
          return reply(.failure(Fault(.unavailable, "it does not serve by its data directory")))
        }
        if request.revision > 0 { maps.wantMap(after: request.revision - 1) }
        ChannelSurvey(local.plane, request, reply).begin()
      }
    }
  }

  private func begin() {
    let left = CountDown(node.shardCount) { [self] in lookIntoShards() }
    for shard in plane.shards {
      shard.loop.post { [self] in
        waitForMap(
          shard, until: shard.loop.now.monotonic + .seconds(Limits.regionSurveySeconds), left)
      }
    }
  }

  /// Steps a turn after the loop has the map: by then the loop has sent on all that it admitted by an earlier map.
  private func waitForMap(_ shard: Shard, until end: Instant, _ left: CountDown) {
    let isWriting = shard.index == 0 && plane.accounts.isChanging(TenantID(org: org).slot)
    let isReady = shard.far?.routes.revision ?? 0 >= revision && !isWriting
    if !isReady, shard.loop.now.monotonic > end {
      isLate.value = true
      return left.step()
    }
    shard.loop.schedule(after: .milliseconds(2)) { [self] in
      if isReady { left.step() } else { waitForMap(shard, until: end, left) }
    }
  }

  private func lookIntoShards() {
    if isLate.value { return reply(.failure(Fault(.unavailable, "it lacks the newest map"))) }
    let left = CountDown(node.shardCount) { [self] in
      node.store.read { [self] store in
        reply(Result { () throws(Fault) in try look(into: store) })
      }
    }
    for shard in plane.shards {
      shard.loop.post { [self] in
        for channel in shard.engine.loadedChannels + (shard.far?.channels ?? []) {
          add(channel.id, channel.name)
        }
        left.step()
      }
    }
  }

  /// Copies count, too: a follower may be the slot's owner a moment later. Blocks on the disk.
  private func look(into store: Store) throws(Fault) -> ClusterSurveyResponse {
    try unsafe store.scan(.state, from: [StateKind.name], to: [StateKind.name + 1], bulk: true) {
      key, value in
      if let (id, name, _) = unsafe ChannelInventory.name(key, value) { add(id, name) }
      return true
    }
    for row in try store.rows(.tokens, prefix: TokenRows.channels(of: TenantID(org: org))) {
      if let (id, name) = TokenRows.channel(row) { add(id, name) }
    }
    return ClusterSurveyResponse(
      slots: found.value.map { ClusterSurveyedSlot(slot: UInt32($0.key), channel: $0.value) })
  }

  /// Keeps one slot more than a tenant may have: enough for the refusal.
  private func add(_ id: ChannelID, _ name: String) {
    guard prefixes.contains(where: { name.utf8.starts(with: $0.utf8) }) else { return }
    // A lane stays in its region's pool, and ends with the binding.
    if QueueName(log: name)?.lane != nil { return }
    found.change { if $0.count <= Limits.regionTenantSlots { $0[id.slot] = name } }
  }
}
