import AdminMessages
import Backups
import ClusterMessages
package import ControlPlane
package import NodeCore
import PeerRpc

/// The host stores the public half of the recovery key, and exchanges it with the other nodes. The newest key wins.
/// Its row is in every backup, so a restored node has it too. Any thread may call the host; answers come on loop 0.
package final class RecoveryKeyHost: @unchecked Sendable {
  typealias Reply = @Sendable (Result<AdminSetRecoveryKeyResponse, Fault>) -> Void

  /// The row in table `meta` has an encoded `ClusterRecoveryKey`.
  private static let rowKey: [UInt8] = Array("recovery-key".utf8)
  private static let check: String = "backups"
  /// A node that hangs delays a backup by this time.
  private static let callTimeout: Interval = .seconds(2)
  /// Every backup asks the nodes itself, so the gossip can be slow.
  private static let gossipPeriod: Interval = .seconds(5)
  /// A serial may be this far ahead of the clock, about 146 years. So no node can set a key that has no successor.
  private static let serialLead: UInt64 = 1 << 62

  private unowned let node: NodeContext
  /// Returns nil for a single node, and until the node has joined.
  private let findCluster: () -> ClusterHost?
  private var cluster: ClusterHost? { findCluster() }
  /// Backups use this key, even while the disk refuses its row.
  private let known: Guarded<ClusterRecoveryKey>
  /// The row has this key. The lock is held during a write.
  private let stored: Guarded<ClusterRecoveryKey>
  /// On loop 0.
  private var gossipsAt: Instant = .zero

  /// The store is open.
  package init(_ node: NodeContext, cluster: @escaping () -> ClusterHost?) throws(Fault) {
    let row: [UInt8] = try node.store.get(.meta, key: Self.rowKey) ?? []
    guard let key = try? ClusterRecoveryKey(decoding: row), row.isEmpty || key.half != nil else {
      throw Fault(.damaged, "the stored recovery key is damaged")
    }
    self.node = node
    findCluster = cluster
    known = Guarded(key)
    stored = Guarded(key)
  }

  var key: ClusterRecoveryKey { known.value }

  /// Throws `conflict` for the command of version 0.4.0, which would write a backup in the clear.
  func requireUse(by step: AdminBackupStep) throws(Fault) {
    if step.encrypts || key.half == nil { return }
    throw Fault(
      .conflict,
      "the cluster has a recovery key, which this command would not use: run it again with posthouse 0.5.0 or later"
    )
  }

  func describe(in survey: inout AdminBackupSurvey) {
    let key: ClusterRecoveryKey = key
    survey.recoveryKey = key.publicKey
    survey.recoveryKeySerial = key.serial
  }

  /// Answers the other nodes. The node must not listen yet.
  func serve(on cluster: ClusterHost) {
    cluster.calls.serve(ClusterService.mergeRecoveryKey) { [unowned self] theirs, _, reply in
      merge(theirs, reply)
    }
  }

  /// Passes the key on to nodes that were down or have joined. A cluster without a key sends nothing. Runs on loop 0.
  package func everySecond() {
    let now: Instant = node.loops[0].now.monotonic
    guard now >= gossipsAt, key.half != nil, let cluster else { return }
    gossipsAt = now + Self.gossipPeriod
    if let peer = peers.randomElement() { exchange(with: peer) { _ in } }
    guard let name = cluster.node(olderThan: .recoveryKeys) else {
      return node.problems.end(Self.check)
    }
    node.problems.say(
      Self.check, isWarning: true,
      "\(name) runs a version before 0.5.0, whose backups ignore the recovery key",
      cure: "upgrade \(name)")
  }

  /// Exchanges keys with every node. `done` gets the names of those that are not known to have stored this node's key.
  func exchangeWithAll(_ done: @escaping @Sendable (_ unconfirmed: [String]) -> Void) {
    node.loops[0].post { [self] in
      gather(peers) { peer, end in
        exchange(with: peer) { end((peer, $0)) }
      } then: { [self] (answers: [(peer: NodeID, key: ClusterRecoveryKey?)]) in
        let others: [NodeID] = answers.filter { $0.key != key }.map { $0.peer }
        done(others.compactMap { cluster?.shownName(of: $0) }.sorted())
      }
    }
  }

  // MARK: an operator's request

  func set(_ request: AdminSetRecoveryKeyRequest, by actor: String, _ reply: @escaping Reply) {
    guard request.publicKey.isEmpty || RecoveryKey.Public(request.publicKey)?.isUsable == true
    else { return reply(.failure(Fault(.badRequest, "the recovery key is no X25519 public key"))) }
    if let name = cluster?.node(olderThan: .recoveryKeys) {
      let rule: String = "a recovery key requires version 0.5.0 on every node"
      return reply(.failure(Fault(.unimplemented, "\(rule): node \(name) runs an older version")))
    }
    exchangeWithAll { [self] unconfirmed in
      if request.publicKey.isEmpty { return reply(.success(response(unconfirmed))) }
      var next: ClusterRecoveryKey = key
      if next.publicKey != request.publicKey {
        if let present = next.half, !request.replace {
          let text: String = "the cluster already has the recovery key \(present.fingerprint)"
          return reply(.failure(Fault(.conflict, text)))
        }
        // By its time, the key also replaces an earlier one on a node that is down.
        let time: UInt64 = UInt64(clamping: node.loops[0].now.wall.nanoseconds)
        next = ClusterRecoveryKey(publicKey: request.publicKey, serial: max(time, next.serial &+ 1))
      }
      merge(next, by: actor) { [self] result in
        if let fault = result.fault { return reply(.failure(fault)) }
        exchangeWithAll { [self] in reply(.success(response($0))) }
      }
    }
  }

  private func response(_ unconfirmed: [String]) -> AdminSetRecoveryKeyResponse {
    AdminSetRecoveryKeyResponse(publicKey: key.publicKey, unconfirmed: unconfirmed)
  }

  // MARK: on loop 0

  private var peers: [NodeID] {
    guard let cluster else { return [] }
    return cluster.standing.value.nodes.filter { $0.key != cluster.own && !$0.value.forgotten }
      .keys.sorted()
  }

  /// `done` gets the key that the peer has stored; nil if it has not answered.
  private func exchange(
    with peer: NodeID, _ done: @escaping @Sendable (ClusterRecoveryKey?) -> Void
  ) {
    guard let cluster else { return done(nil) }
    cluster.calls.call(
      peer, ClusterService.mergeRecoveryKey, key, timeout: Self.callTimeout, on: node.loops[0]
    ) { [self] result in
      guard case .success(let theirs) = result else { return done(nil) }
      merge(theirs) { _ in done(theirs) }
    }
  }

  /// Keeps the newer of two keys, and answers with the key that is on disk.
  private func merge(
    _ other: ClusterRecoveryKey, by actor: String = "node",
    _ done: @escaping @Sendable (Result<ClusterRecoveryKey, Fault>) -> Void
  ) {
    let loop: EventLoop = node.loops[0]
    loop.assertCurrent()
    let highest: UInt64 = UInt64(clamping: loop.now.wall.nanoseconds) + Self.serialLead
    if let half = other.half, other.isNewer(than: key), other.serial <= highest {
      known.value = other
      node.audit.record(
        AuditEntry(
          actor: actor, action: "backup.recovery_key", subject: half.fingerprint, outcome: "done"))
    }
    if key.half == nil { return done(.success(key)) }
    node.store.read { [known, stored] store in
      var result: Result<ClusterRecoveryKey, Fault> = .success(known.value)
      stored.change { row in
        let newest: ClusterRecoveryKey = known.value
        do throws(Fault) {
          if row != newest {
            try store.write(WriteSet(meta: Self.rowKey, value: newest.encoded()), synced: true)
          }
          row = newest
          result = .success(newest)
        } catch {
          result = .failure(error)
        }
      }
      loop.post { [result] in done(result) }
    }
  }
}

extension ClusterRecoveryKey {
  /// The half is nil if the cluster has no key.
  var half: RecoveryKey.Public? { RecoveryKey.Public(publicKey) }

  fileprivate func isNewer(than other: ClusterRecoveryKey) -> Bool {
    serial == other.serial
      ? other.publicKey.lexicographicallyPrecedes(publicKey) : serial > other.serial
  }
}
