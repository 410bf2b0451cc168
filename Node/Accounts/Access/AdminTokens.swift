package import AdminMessages
import BaseCrypto
import ClusterMessages
package import ControlPlane
package import NodeCore
import PeerRpc

/// The host of the list of admin tokens. Every node has the whole list, so that it checks a token whichever other node is down.
/// Changes are pushed to all nodes; each second a node also compares its list with one other's.
///
/// Rows in table `meta`: `admin-token/` and the id, for a revocation with `/revoked` behind it; the value is a `TokenInfo`.
package final class AdminTokens: @unchecked Sendable {
  /// The request is the asker's digest, u64, and the entries that it pushes; the answer is all entries when a push is
  /// absent and the digests differ.
  private static let rows = Array("admin-token/".utf8)

  let node: NodeContext
  /// nil: the node is in no cluster. Set once, before the node listens.
  private weak var host: ClusterHost?
  private let list = Guarded(AdminTokenList())
  /// False: a revocation may be missing, so no token is accepted.
  private var isIntact = true
  /// On loop 0: the nodes that have answered since the start, those that are being asked, and the number of ticks.
  private var compared: Set<NodeID> = []
  private var asking: Set<NodeID> = []
  private var ticks = 0

  init(_ node: NodeContext) {
    self.node = node
    var stored: [AdminTokenInfo] = []
    do throws(Fault) {
      try unsafe node.store.scan(.meta, from: Self.rows, to: Store.after(prefix: Self.rows)) {
        if let entry = try? unsafe AdminTokenInfo(decoding: $1) { stored.append(entry) }
        return true
      }
    } catch {
      isIntact = false
      node.log.error("cannot read the revoked admin tokens: all are refused", ["why": .of(error)])
    }
    // Stale entries too, so that their rows are deleted.
    list.change { _ = $0.merge(stored, at: .zero) }
  }

  private func read(_ text: String, at wall: Instant) -> AdminCredential? {
    AdminCredential.read(
      text, node.signing.value, at: wall,
      allowance: node.settings.cluster == nil ? 0 : Limits.clusterClockSeconds)
  }

  /// The token, if it is valid and not revoked. From any thread.
  func accept(_ text: String, at wall: Instant) -> AdminCredential? {
    guard isIntact, let token = read(text, at: wall),
      list.value.revocation(token.id, ancestors: token.ancestors) == nil
    else { return nil }
    guard requiresListing else { return token }
    let isUpgraded = hasReplacedKey || host?.nodeWithoutKeyReplacement == nil
    return list.value.lists(token, despite: evicted(includingShort: isUpgraded)) ? token : nil
  }

  /// An evicted node has signing keys, so a signature alone proves nothing.
  private var requiresListing: Bool {
    host?.evictions ?? 0 > 0 || !node.signing.value.retired.isEmpty
  }

  private var hasReplacedKey: Bool { node.signing.value.current.evictions > 0 }

  private func evicted(includingShort: Bool) -> EvictedTokens {
    EvictedTokens(
      nodeIDs: Set((host?.evictedNodes ?? []).map(\.description)),
      keys: includingShort ? node.signing.value.ofAdminTokens : [])
  }

  /// Returns whether the token with this lineage and signing key was revoked, by an operator or by rotations. From any thread.
  package func isRevoked(lineage: [String], keyID: String) -> Bool {
    guard let id = lineage.last else { return false }
    return !isIntact || list.value.revocation(id, ancestors: lineage.dropLast()) != nil
      || !node.signing.value.ofAdminTokens.contains { $0.kid == keyID }
  }

  // MARK: operators' calls

  package func shown(at wall: Instant) -> [AdminTokenInfo] {
    list.value.shown(at: wall, requiresListing: requiresListing)
  }

  /// Neither a full disk nor a node that is down fails the call. If the token works only with its entry, the reply on `home`
  /// waits until every other node has that entry or has failed to answer.
  package func create(
    _ request: AdminCreateAdminTokenRequest, by caller: Operator, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminCreateAdminTokenResponse, Fault>) -> Void
  ) {
    let wall = home.now.wall
    var token: AdminCredential
    do throws(Fault) {
      token = try AdminCredential.grant(request, to: caller.token, node.signing.value, at: wall)
    } catch {
      return reply(.failure(error))
    }
    let waits = requiresListing
    // Only a managed cluster can evict, and none of its nodes is too old for the long form.
    token.requiresNonce = waits || host?.evictions != nil
    let life = token.expires - wall.nanoseconds / 1_000_000_000
    var text = token.sign(nonce: Random.bytes(8))
    // Short tokens differ by their expiry alone.
    while token.isShort, list.value.entries[token.id] != nil {
      token.expires += 1
      text = token.sign(nonce: [])
    }
    var made = AdminTokenInfo(token, created: wall)
    if !token.isShort { made.nodeID = host?.own.description ?? node.settings.nodeName }
    let entry = made
    let answer = AdminCreateAdminTokenResponse(
      token: text, expiresUnixNs: entry.expiresUnixNs, id: token.id)
    let left = CountDown(2) { if waits { home.post { reply(.success(answer)) } } }
    merge([entry], at: wall) { _ in left.step() }
    if waits, list.value.entries[entry.id] == nil {
      let full =
        "the list has \(AdminTokenLimits.listed) admin tokens, revoked ones included: until some expire, run commands on a node"
      return reply(.failure(Fault(.quotaExceeded, full)))
    }
    push(entry, node.loops[0]) { _ in left.step() }
    let subject = "\(token.actor) \(life)s" + (token.isReadOnly ? " read-only" : "")
    node.audit.record(
      AuditEntry(actor: caller.actor, action: "admin.token", subject: subject, outcome: "done"))
    if !waits { reply(.success(answer)) }
  }

  /// Replies on `home`, once the revocation is persisted here and every other node has confirmed it or failed to.
  package func revoke(
    _ text: String, by caller: Operator, _ home: EventLoop,
    _ reply: @escaping @Sendable (Result<AdminRevokeAdminTokenResponse, Fault>) -> Void
  ) {
    let wall = home.now.wall
    var found: AdminTokenInfo
    do throws(Fault) {
      if text.hasPrefix(AdminCredential.prefix) {
        guard let token = read(text, at: wall) else {
          throw Fault(.notFound, "the admin token is invalid or has expired")
        }
        found = list.value.entries[token.id] ?? AdminTokenInfo(token, created: .zero)
      } else {
        found = try list.value.find(text, at: wall, requiresListing: requiresListing)
      }
    } catch {
      return reply(.failure(error))
    }
    if found.revokedUnixNs == 0 { found.revokedUnixNs = wall.nanoseconds }
    let entry = found
    merge([entry], at: wall) { [self] fault in
      node.audit.record(
        AuditEntry(
          actor: caller.actor, action: "admin.revoke", subject: "admin-token:\(entry.id)",
          outcome: fault?.code.rawValue ?? "done"))
      push(entry, home) { missing in
        if let fault { return reply(.failure(fault)) }
        reply(.success(AdminRevokeAdminTokenResponse(token: entry, missing: missing)))
      }
    }
  }

  /// Entries take effect at once; `done` is called on any thread when they are persisted.
  private func merge(
    _ entries: [AdminTokenInfo], at wall: Instant, _ done: @escaping @Sendable (Fault?) -> Void
  ) {
    var set = WriteSet()
    var isRefused = false
    list.change { list in
      var changed = list.merge(entries, at: wall)
      // A revocation that is repeated is written again: the first write may have failed.
      if changed.isEmpty, entries.count == 1, entries[0].revokedUnixNs != 0 {
        changed = list.entries[entries[0].id].map { [$0] } ?? []
        isRefused = changed.isEmpty
      }
      for entry in changed {
        // A revocation has a row of its own, so the order of two writes does not matter.
        set.put(.meta, key: Self.key(entry.id, entry.revokedUnixNs != 0), value: entry.encoded())
      }
    }
    if isRefused {
      return done(
        Fault(.conflict, "too many admin tokens are revoked: rotate the signing key twice"))
    }
    if set.isEmpty { return done(nil) }
    // A disk below `disk.min_free` must not keep a token alive.
    node.store.submit(set, synced: true, reclaims: true) { result in
      guard case .failure(let fault) = result else { return done(nil) }
      done(Fault(fault.code, "cannot persist the list of admin tokens: \(fault)"))
    }
  }

  private static func key(_ id: String, _ isRevocation: Bool) -> [UInt8] {
    rows + Array((isRevocation ? id + "/revoked" : id).utf8)
  }

  // MARK: other nodes

  private var peers: [NodeID] {
    guard let cluster = host else { return [] }
    return cluster.standing.value.nodes.filter { !$0.value.forgotten && $0.key != cluster.own }
      .sorted { $0.value.name < $1.value.name }.map(\.key)
  }

  /// `done`, on `home`, gets the nodes that did not confirm the entry.
  private func push(
    _ entry: AdminTokenInfo, _ home: EventLoop,
    _ done: @escaping @Sendable ([AdminMissingNode]) -> Void
  ) {
    let peers = peers
    guard let cluster = host, !peers.isEmpty else { return home.post { done([]) } }
    let request =
      bigEndianBytes(UInt64(0)) + AdminListAdminTokensResponse(tokens: [entry]).encoded()
    let missing = Guarded<[AdminMissingNode]>([])
    let left = CountDown(peers.count) { done(missing.value) }
    for peer in peers {
      cluster.calls.call(peer, .adminTokens, request, timeout: .seconds(2), on: home) {
        if case .failure(let fault) = $0 {
          missing.change { $0.append(AdminMissingNode(peer, in: cluster, fault)) }
        }
        left.step()
      }
    }
  }

  /// Before the node listens for others.
  func serve(on cluster: ClusterHost) {
    self.host = cluster
    cluster.calls.serve(.adminTokens) { [unowned self] from, bytes, reply in
      guard bytes.count >= 8,
        let pushed = try? AdminListAdminTokensResponse(decoding: Array(bytes[8...])).tokens
      else { return reply(.failure(Fault(.badRequest))) }
      guard pushed.isEmpty else {
        return merge(pushed.map { $0.pushed(by: from) }, at: node.loops[0].now.wall) { fault in
          reply(fault.map { .failure($0) } ?? .success([]))
        }
      }
      let own = list.value
      let differs = own.digest != UInt64(bigEndianBytes: bytes[..<8])
      let entries = differs ? Array(own.entries.values) : []
      reply(.success(AdminListAdminTokensResponse(tokens: entries).encoded()))
    }
  }

  /// Reads the other nodes' lists before tokens are accepted, as the one on this disk may be old. Returns once half of them
  /// have answered, or after a second. Not on a loop.
  package func catchUp(_ goOn: () -> Bool) {
    let peers = peers
    let faults = Guarded<[Fault?]>([])
    for peer in peers { read(from: peer) { fault in faults.change { $0.append(fault) } } }
    waitUntil(.seconds(1)) {
      let ended = faults.value
      return ended.count == peers.count || 2 * ended.count { $0 == nil } >= peers.count || !goOn()
    }
  }

  /// Merges a node's list into the one here. `done` on loop 0.
  func read(from peer: NodeID, _ done: @escaping @Sendable (Fault?) -> Void) {
    let loop = node.loops[0]
    // The digest omits the tokens' nodes, which this node lacks after an upgrade. A wrong one gets the whole list.
    let request = bigEndianBytes(~list.value.digest)
    host?.calls.call(peer, .adminTokens, request, timeout: .seconds(2), on: loop) {
      [weak self] result in
      self?.receive(result, from: peer, at: loop.now.wall)
      done(result.fault)
    }
  }

  /// Once a second, on loop 0.
  func tick() {
    let loop = node.loops[0]
    ticks += 1
    if ticks % 60 == 0 { expire(at: loop.now.wall) }
    guard let host else { return }
    if requiresListing {
      // As revocations they show in `admin ls`, reach older nodes, and outlast a restored roster.
      let due = list.value.revocations(
        of: evicted(includingShort: hasReplacedKey), at: loop.now.wall)
      if !due.isEmpty { merge(due, at: loop.now.wall) { _ in } }
    }
    let request = bigEndianBytes(list.value.digest)
    host.news.publish(request, of: .adminTokens)
    let peers = peers
    for (place, peer) in peers.enumerated()
    where (!compared.contains(peer) || place == ticks % peers.count) && !asking.contains(peer) {
      guard let poll = host.news.poll(.adminTokens, of: peer, request: request) else { continue }
      asking.insert(peer)
      host.calls.call(peer, .adminTokens, request, timeout: .seconds(2), on: loop) {
        [weak self, news = host.news] result in
        if case .success(let bytes) = result, bytes.isEmpty { news.complete(poll) }
        self?.receive(result, from: peer, at: loop.now.wall)
      }
    }
  }

  private func receive(_ result: Result<[UInt8], Fault>, from peer: NodeID, at wall: Instant) {
    asking.remove(peer)
    switch result {
    case .success(let bytes):
      compared.insert(peer)
      merge((try? AdminListAdminTokensResponse(decoding: bytes).tokens) ?? [], at: wall) { _ in }
    case .failure(let fault):
      // A node that was out of reach is asked again in every tick, unless it is too old to know the call.
      if fault.code == .unimplemented { compared.insert(peer) } else { compared.remove(peer) }
    }
  }

  private func expire(at wall: Instant) {
    var set = WriteSet()
    list.change { list in
      for id in list.expire(at: wall) {
        for isRevocation in [false, true] { set.delete(.meta, key: Self.key(id, isRevocation)) }
      }
    }
    // Rows that stay are found again at the next start.
    if !set.isEmpty { node.store.submit(set, synced: false, reclaims: true) { _ in } }
  }
}

extension AdminTokenInfo {
  fileprivate init(_ token: AdminCredential, created: Instant) {
    self.init(
      id: token.id, name: token.name, readOnly: token.isReadOnly,
      createdUnixNs: created.nanoseconds, expiresUnixNs: token.expires * 1_000_000_000,
      ancestors: token.ancestors)
  }

  /// A node pushes only the tokens that it has made, and revocations. Its certificate counts, and not the node that it names.
  fileprivate func pushed(by sender: NodeID) -> AdminTokenInfo {
    var entry = self
    if revokedUnixNs == 0, !mayBeShort { entry.nodeID = sender.description }
    return entry
  }
}

extension AdminMissingNode {
  /// Names a node that gave no answer.
  package init(_ id: NodeID, in cluster: ClusterHost?, _ fault: Fault) {
    let why =
      switch fault.code {
      case .unimplemented: "it runs an older version"
      case .unreachable: "it does not answer"
      case .deadlineExceeded: "it does not answer in time"
      default: "\(fault)"
      }
    self.init(
      name: cluster?.shownName(of: id) ?? "\(id)", nodeID: "\(id)", why: why,
      code: fault.code.rawValue)
  }
}
