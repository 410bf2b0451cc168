import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import Digest
import Engine
package import NodeCore
import PeerRpc
package import Token

/// Applies tenants' limits of stored bytes and skills, and their retention, on this node. Once a second it publishes this node's
/// tables on the `LimitBoard`, reads those of the other owners, and hands the board's decision to the shards. On loop 0.
package final class LimitKeeper: @unchecked Sendable {
  /// Entries of each table in one answer, and the bytes of limits after which it ends: far below `Limits.clusterCallBytes`.
  private static let pageEntries = 16_384
  private static let pageBytes = 1 << 20

  private unowned let tokenHost: TokenHost
  private var node: NodeContext { tokenHost.node }
  private let loop: EventLoop
  private let own: NodeID
  private let scanner: StorageScanner
  private var board: LimitBoard
  private var limitsRevision: UInt64?
  private var reading: Set<NodeID> = []
  /// What the shards were told last.
  private var full: Set<OrgHash> = []
  private var nearlyFull: Set<OrgHash> = []
  private var partnerShares: [OrgHash: UInt64] = [:]
  private var overDiskShare: Set<OrgHash> = []
  private var retaining: [OrgHash: TenantLimits] = [:]

  /// Before the node listens for others.
  package init(_ tokenHost: TokenHost) {
    self.tokenHost = tokenHost
    loop = tokenHost.loop
    own = tokenHost.host?.own ?? .none
    scanner = StorageScanner(
      tokenHost.plane, tokenHost.host, on: loop,
      countRelocated: { [unowned tokenHost] in tokenHost.homes.relocated.count },
      onScan: { [unowned tokenHost] in tokenHost.limitKeeper?.review() })
    board = LimitBoard(own: own, run: Random.uint64())
    tokenHost.host?.calls.serve(ClusterService.limits) { [unowned self] request, _, reply in
      reply(.success(page(request)))
    }
  }

  package func stored(_ org: String) -> UInt64 { board.stored(componentHash(org)) }

  /// As the tenant's node last said them.
  package func limits(_ org: String) -> TenantLimits {
    board.limits(componentHash(org), at: owner(TenantID(org: org)))
  }

  private func owner(_ tenant: TenantID) -> NodeID { tokenHost.cluster?.owner(tenant) ?? own }

  /// Once a second.
  func tick() {
    if let cluster = tokenHost.host {
      let owners = cluster.owners
      let map = cluster.map.value
      let slots = Dictionary(uniqueKeysWithValues: owners.map { ($0, map.load(of: $0).owned) })
      board.receive(slots: slots, at: loop.now.monotonic)
      for peer in owners where peer != own { read(peer) }
    }
    review()
    scanner.tick()
  }

  /// Decides by the latest figures of this node. Also between ticks: under heavy traffic, and after a change of limits.
  func review() {
    let revision = tokenHost.accounts.limitsRevision
    if revision != limitsRevision {
      limitsRevision = revision
      let tenants = tokenHost.accounts.limitedTenants
      reportPaused(tenants.filter(\.limits.isRetentionPaused).map(\.org))
      let limited = tenants.map { org, limits, skills in
        (componentHash(org), LimitBoard.Limited(TenantID(org: org), limits, skills: skills))
      }
      board.setOwn(limits: Dictionary(limited) { first, _ in first })
    }
    board.setOwn(stored: node.storage.value.stored)
    board.setOwn(skills: tokenHost.plane.skillQuota.own)
    tokenHost.host?.news.publish(place(in: own).encoded(), of: .limits)
    let next = board.decide(at: loop.now.monotonic, owner: owner)
    tokenHost.plane.skillQuota.receive(limits: next.skillLimits, elsewhere: board.skillsElsewhere)
    if next.full != full {
      full = next.full
      tokenHost.plane.eachShard { [full] in $0.engine.receiveFull(full) }
    }
    reviewReserves(under: next.storageLimits)
    reviewDiskShares()
    if next.retaining != retaining {
      retaining = next.retaining
      let rules = retaining.mapValues { OrgRetention($0) }
      tokenHost.plane.eachShard { $0.engine.receiveRetention(rules) }
      scanner.receive(rules)
    }
  }

  private func reviewReserves(under limits: [OrgHash: UInt64]) {
    let near: Set<OrgHash> = Set(
      limits.filter { Double(board.stored($0.key)) >= LimitUse.near * Double($0.value) }.keys)
    var shares: [OrgHash: UInt64] = [:]
    for (org, limit) in limits {
      shares[org] = LimitUse.partnerShare(stored: board.stored(org), limit: limit)
    }
    guard near != nearlyFull || shares != partnerShares else { return }
    nearlyFull = near
    partnerShares = shares
    tokenHost.plane.eachShard { [shares] shard in
      shard.engine.nearlyFullOrgs = near
      shard.engine.partnerShares = shares
    }
  }

  private func reviewDiskShares() {
    let minFree: Int = node.store.options.minFreeBytes
    let spare: Int = node.store.lastDiskFree - minFree
    var orgs: Set<OrgHash> = []
    if minFree > 0, spare < DiskShares.reserveBytes {
      orgs = DiskShares.exceeding(
        stored: node.storage.value.stored,
        tenantCount: max(tokenHost.tenantCount, board.storingOrgCount), spareBytes: spare)
    }
    guard exchange(&overDiskShare, with: orgs) != orgs else { return }
    tokenHost.plane.eachShard { [orgs] shard in
      shard.engine.orgsOverDiskShare = orgs
      shard.queues.reviewSurroundings()
    }
    if orgs.isEmpty { return node.problems.end("shares") }
    let tenants: String =
      orgs.count == 1 ? "the largest tenant" : "the \(orgs.count) largest tenants"
    node.problems.say(
      "shares", isWarning: true,
      "the disk is filling, so new messages and calls of \(tenants) are refused",
      cure: "free disk space, purge a backlog, or lower retention")
  }

  // MARK: after a restore

  /// Before the first start on a backup. Its rules may be shorter than the latest, and would drop messages on all nodes.
  package static func pauseRetention(in store: Store) throws(Fault) {
    var set = WriteSet()
    for row in try store.rows(.tokens, from: TokenRows.tenants.from, to: TokenRows.tenants.to) {
      guard let paused = TokenRows.afterRestore(row) else { continue }
      set.put(.tokens, key: paused.key, value: paused.value)
    }
    if !set.isEmpty { try store.write(set, synced: true) }
  }

  private func reportPaused(_ orgs: [String]) {
    guard let first = orgs.min() else { return node.problems.end("retention") }
    let more = orgs.count > 1 ? " and \(orgs.count - 1) more" : ""
    node.problems.say(
      "retention", isWarning: true,
      "the retention of tenant \(first)\(more) is from a backup, and is paused",
      cure: "review the rules, then: posthouse tenant retention \(first) --resume")
  }

  // MARK: between nodes

  /// How far the board has a node's tables.
  private func place(in node: NodeID) -> ClusterLimitsRequest {
    let known = board.tables(of: node)
    return ClusterLimitsRequest(
      run: known.run, limitsAfter: known.limits.revision, storedAfter: known.stored.revision,
      skillsAfter: known.skills.revision)
  }

  private func read(_ peer: NodeID) {
    guard let cluster = tokenHost.host, !reading.contains(peer) else { return }
    let request = place(in: peer)
    guard let poll = cluster.news.poll(.limits, of: peer, request: request.encoded()) else {
      // The heartbeat stands for an empty page, which keeps the node's rules of retention alive.
      return take(ClusterLimitsResponse(run: request.run), from: peer)
    }
    reading.insert(peer)
    cluster.calls.call(peer, ClusterService.limits, request, timeout: .seconds(2), on: loop) {
      [self] result in
      reading.remove(peer)
      // The next tick asks again. An older node has no limits, and its bytes are not counted.
      guard let page = try? result.get(), place(in: peer) == request, !tokenHost.plane.isSealed
      else { return }
      take(page, from: peer)
      let isEmpty: Bool = page.limits.isEmpty && page.stored.isEmpty && page.skills.isEmpty
      if page.run == request.run, isEmpty { cluster.news.complete(poll) }
      if page.more { read(peer) } else if !isEmpty { review() }
    }
  }

  private func take(_ page: ClusterLimitsResponse, from peer: NodeID) {
    board.receive(
      limits: page.limits.map {
        let limits = (try? TenantLimits(decoding: $0.limits)) ?? .unlimited
        return .init(
          key: $0.orgHash, revision: $0.revision,
          value: .init(TenantID($0.tenant), limits, skills: $0.skillLimit))
      },
      stored: page.stored.map { .init(key: $0.orgHash, revision: $0.revision, value: $0.bytes) },
      skills: page.skills.map { .init(key: $0.orgHash, revision: $0.revision, value: $0.skills) },
      run: page.run, from: peer, slots: tokenHost.host?.map.value.load(of: peer).owned ?? 0,
      at: loop.now.monotonic)
  }

  private func page(_ request: ClusterLimitsRequest) -> ClusterLimitsResponse {
    let tables = board.tables(of: own)
    let isSameRun = request.run == tables.run
    let limits = tables.limits.changes(after: isSameRun ? request.limitsAfter : 0)
    let stored = tables.stored.changes(after: isSameRun ? request.storedAfter : 0)
    let skills = request.skillsAfter.map { tables.skills.changes(after: isSameRun ? $0 : 0) } ?? []
    var page = ClusterLimitsResponse(run: tables.run)
    var bytes = 0
    for entry in limits.prefix(Self.pageEntries) where bytes < Self.pageBytes {
      let encoded = entry.value.limits.encoded
      bytes += encoded.count
      page.limits.append(
        ClusterLimitsEntry(
          orgHash: entry.key, revision: entry.revision, tenant: entry.value.tenant.value,
          limits: encoded, skillLimit: entry.value.skills))
    }
    page.stored = stored.prefix(Self.pageEntries).map {
      ClusterStoredEntry(orgHash: $0.key, revision: $0.revision, bytes: $0.value)
    }
    page.skills = skills.prefix(Self.pageEntries).map {
      ClusterSkillCountEntry(orgHash: $0.key, revision: $0.revision, skills: $0.value)
    }
    page.more =
      page.limits.count < limits.count || max(stored.count, skills.count) > Self.pageEntries
    return page
  }
}

extension OrgRetention {
  fileprivate init(_ limits: TenantLimits) {
    func retention(_ rule: RetentionRule) -> Retention {
      Retention(age: .seconds(Int64(rule.ageSeconds)), bytes: rule.bytes, messages: rule.messages)
    }
    self.init(all: retention(limits.retention), channels: limits.channels.mapValues(retention))
  }
}
