import ClusterMessages
import ControlPlane
import DataPlane
import Digest
import Engine
import NodeCore
import PeerRpc
import Token

/// Erases one page of a deleted tenant's channels on this node, and after the last page its usage. It deletes only the
/// channels that the node owns; replicas follow their owners. Begins and answers on loop 0.
///
/// Only the owner of the tenant's slot may ask, and only for a tenant that this node knows as inactive. A channel is deleted by
/// compare-and-delete on the hash of its last record, so a message that comes in between keeps it.
final class ChannelEraser: Sendable {

  /// A channel on this node's disk.
  private struct Stored {
    var id: ChannelID
    var name: String
    var lastRecord: RecordHash
    /// The wall clock of that record; zero: retention has dropped it.
    var written: Instant
  }

  private let tokenHost: TokenHost
  private var node: NodeContext { tokenHost.node }
  private let request: ClusterEraseRequest
  private let tenant: TenantID
  private let page = Guarded(ClusterEraseResponse())
  /// The page has a channel with a message after the cutoff, so the usage here may be a later tenant's.
  private let hasNewer = Guarded(false)
  private let failure = Guarded<Fault?>(nil)
  private let done: @Sendable (Result<ClusterEraseResponse, Fault>) -> Void

  init(
    _ tokenHost: TokenHost, _ request: ClusterEraseRequest,
    _ done: @escaping @Sendable (Result<ClusterEraseResponse, Fault>) -> Void
  ) {
    self.tokenHost = tokenHost
    self.request = request
    self.done = done
    tenant = TenantID(org: request.tenant)
  }

  /// Before the node listens for others.
  static func serve(for tokenHost: TokenHost, on host: ClusterHost) {
    host.calls.serve(ClusterService.erase) { [unowned tokenHost] request, from, reply in
      guard isOrgName(request.tenant)
      else { return reply(.failure(Fault(.badRequest, "an erasure requires a tenant's name"))) }
      guard tokenHost.cluster?.owner(TenantID(org: request.tenant)) == from else {
        return reply(.failure(Fault(.unavailable, "the caller does not own the tenant's slot")))
      }
      ChannelEraser(tokenHost, request, reply).begin()
    }
  }

  func begin() {
    // An empty or old disk may lack channels that come back.
    if let why = node.readiness.withheld { return done(.failure(Fault(.unavailable, why))) }
    guard tokenHost.plane.awaitingElection.value.isEmpty else {
      return done(.failure(Fault(.unavailable, "slots of the node await their election")))
    }
    guard tokenHost.plane.shards[0].ended.tenants.contains(tenant) else {
      return done(.failure(Fault(.unavailable, "the deletion has not reached the node")))
    }
    page.value = ClusterEraseResponse(
      wallUnixNs: node.loops[0].now.wall.nanoseconds, revision: revision)
    node.store.read { [self] store in
      do throws(Fault) {
        let channels = try read(from: store)
        let left = CountDown(channels.count + 1) { [self] in finish() }
        for channel in channels {
          let shard = tokenHost.plane.shard(of: channel.id)
          shard.loop.post { [self] in erase(channel, at: shard, left) }
        }
        left.step()
      } catch {
        failure.value = error
        finish()
      }
    }
  }

  private var revision: UInt64 { tokenHost.host?.map.value.revision ?? 0 }

  /// Blocks on the disk.
  private func read(from store: Store) throws(Fault) -> [Stored] {
    let names = try ChannelInventory(store: store, regions: node.regions.value).names(
      prefix: request.tenant + "/", after: request.after, limit: ErasureLimits.channels)
    if names.count == ErasureLimits.channels { page.change { $0.next = names[names.count - 1].1 } }
    var found: [Stored] = []
    for (id, name, _) in names {
      // The head first: a record that is written in between makes the deletion fail.
      let head = try store.get(.state, key: HeadRow.key(id)).flatMap { try? HeadRow(decoding: $0) }
      var channel = Stored(
        id: id, name: name, lastRecord: head?.hash ?? RecordHash(), written: .zero)
      if let row = try store.lastRow(.records, atOrBefore: RecordKey.key(id, .max), prefix: 16) {
        guard let header = try? RecordReader.read(row, channel: id, { _, _ in }) else {
          throw Fault(.damaged, "the last record of \(name): delete the channel")
        }
        channel.written = header.wall
      }
      found.append(channel)
    }
    return found
  }

  /// On the shard's loop.
  private func erase(_ stored: Stored, at shard: Shard, _ left: CountDown) {
    let isNewer = stored.written.nanoseconds > request.cutoffUnixNs
    if isNewer { hasNewer.value = true }
    if let routes = shard.far?.routes, routes.route(of: stored.id.slot, for: .sessions) != .here {
      // During a hand-over or a failover, no node may count the channel as its own.
      let slot = stored.id.slot
      let map = tokenHost.host?.map.value
      if routes.owns(slot) || map?.owner(of: slot) == routes.own || map?.move(of: slot) != nil {
        failure.value = Fault(.unavailable, "a channel moves to another node")
      }
      if !isNewer { page.change { $0.remaining += 1 } }
      return left.step()
    }
    if isNewer {
      page.change { $0.newestUnixNs = max($0.newestUnixNs, stored.written.nanoseconds) }
      return left.step()
    }
    guard let channel = shard.channel(named: stored.name), channel.id == stored.id else {
      return left.step()
    }
    shard.slim.detach(channel.id)
    shard.delete(channel, lastRecord: stored.lastRecord) { [self] fault in
      switch fault?.code {
      case nil: page.change { $0.erased += 1 }
      case .conflict?: page.change { $0.remaining += 1 }
      case .notFound?: break
      default: failure.value = fault
      }
      left.step()
    }
  }

  /// From any thread.
  private func finish() {
    guard failure.value == nil, page.value.next.isEmpty, !hasNewer.value else { return answer() }
    let left = CountDown(node.shardCount) { [self] in
      node.loops[0].post { [self] in tokenHost.callReporter.collect { [self] in deleteUsage() } }
    }
    tokenHost.plane.eachShard { [tenant] shard in
      shard.engine.forgetUsage(of: tenant)
      shard.usageMeter.reset(tenant)
      left.step()
    }
  }

  private func deleteUsage() {
    tokenHost.cluster?.usage.forget(tenant)
    var set = WriteSet()
    TokenRows.deleteUsage(of: tenant, into: &set)
    // A relocated tenant has usage in its private slot, and under the plain keys by which shards count.
    if tokenHost.homes.relocated[tenant] != nil {
      set.append(operations: tokenHost.homes.stored(set).bytes)
    }
    tokenHost.callReporter.forget(tenant, into: &set)
    // The sync covers the channels' deletions too: a power cut must not bring them back once the name is free.
    node.store.submit(set, synced: true, reclaims: true) { [self] result in
      if case .failure(let fault) = result { failure.value = fault }
      answer()
    }
  }

  private func answer() {
    node.loops[0].post { [self] in
      if let fault = failure.value { return done(.failure(fault)) }
      // A map that came meanwhile may have brought slots that the page lacks.
      if revision != page.value.revision { page.change { $0.revision = .max } }
      done(.success(page.value))
    }
  }
}
