import ControlPlane
import DataPlane
import NodeCore
import SlotStore
import Token

/// Keeps a row for every grant of the cluster in this node's store, where shards and streams look it up.
final class GrantReplicas: AccountsPart, @unchecked Sendable {
  /// Rows of grants in the store here: of this node's tenants, and copies of the others'.
  private var grants: Set<GrantKey> = []
  /// The grants whose last write has failed, with their guests' names.
  private var unwritten: [GrantKey: String] = [:]
  /// For each write of a grant row that is under way, oldest first, the work that waits for it.
  private var grantWrites: [[() -> Void]] = []
  /// The revision of the map for which the copies were last compared.
  private var compared: UInt64 = 0
  /// The nodes that were asked for withdrawals while some log could not be read, and the number of such comparisons.
  private var asked: Set<NodeID> = []
  private var missedComparisons = 0

  /// Takes note of a row that the accounts have written or deleted.
  func note(_ key: GrantKey, granted: Bool) {
    if granted { grants.insert(key) } else { grants.remove(key) }
    unwritten[key] = nil
  }

  /// Reads the grants in the store from before this start. All of them, or none: a right that is
  /// not known cannot be taken back.
  func readGrants() throws(Fault) {
    let first = [GrantRow.kind]
    let end = [GrantRow.kind + 1]
    try unsafe node.store.scan(.state, from: first, to: end) { key, _ in
      if let grant = unsafe GrantKey(row: [UInt8](key)) { grants.insert(grant) }
      return true
    }
  }

  /// The channel's shard and the streams of this node look grants up in rows here, whoever's the channel is.
  func keep(_ key: GrantKey, _ org: String, granted: Bool) {
    if grants.contains(key) == granted { return }
    note(key, granted: granted)
    write(key, org, granted: granted)
  }

  /// Repeats the writes that have failed, as on a full disk.
  func retryWrites() {
    for (key, org) in exchange(&unwritten, with: [:]) {
      write(key, org, granted: grants.contains(key), isRetry: true)
    }
  }

  private func write(_ key: GrantKey, _ org: String, granted: Bool, isRetry: Bool = false) {
    let row = GrantRow.key(channel: key.channel, tenant: key.tenant)
    var set = WriteSet()
    if granted {
      set.put(.state, key: row, value: Array(org.utf8))
    } else {
      set.delete(.state, key: row)
      // Loaded channels hear of the end at once, even if the disk is slow.
      tokenHost.changeGrant(key.channel, key.tenant, granted: false)
    }
    grantWrites.append([])
    // A disk below `disk.min_free` must not keep a grant alive.
    node.store.submit(set, synced: false, reclaims: !granted) { [self] result in
      loop.post { [self] in
        if let fault = result.fault, grants.contains(key) == granted {
          unwritten[key] = org
          if !isRetry {
            node.log.error("cannot persist a grant of another node's channel", ["why": .of(fault)])
          }
        }
        tokenHost.changeGrant(key.channel, key.tenant, granted: granted)
        for waiting in grantWrites.removeFirst() { waiting() }
      }
    }
  }

  /// Calls `done` after the grant writes under way: a channel that is loaded earlier still reads the old row.
  func afterGrantWrites(_ done: @escaping () -> Void) {
    if grantWrites.isEmpty { done() } else { grantWrites[grantWrites.count - 1].append(done) }
  }

  /// Ends copies of grants that no node's log has any more, once every log is read.
  func compareGrants() {
    let revision = map.revision
    guard tokens.revocations.isLogOpen, !tokens.review.blocksAccounts, compared != revision,
      others.allSatisfy({
        tokens.revocations.board.isWhole($0) || tokens.revocations.fenced.contains($0)
      })
    else { return askForWithdrawals() }
    if compared == 0 { tokens.history.compareRevoked() }
    compared = revision
    for key in grants where !isListed(key) { keep(key, "", granted: false) }
  }

  private func isListed(_ key: GrantKey) -> Bool {
    tokens.revocations.board.stands(.grant(key.channel, key.tenant))
  }

  /// A node that is down must not keep the grants on this disk alive that were withdrawn before this start.
  private func askForWithdrawals() {
    if compared != 0 { return }
    missedComparisons += 1
    // An ordinary start has read all logs by its third tick.
    guard missedComparisons > 2, !grants.allSatisfy(isListed) else { return }
    for peer in others where tokens.revocations.board.isWhole(peer) && asked.insert(peer).inserted {
      tokens.history.fetch(from: peer, since: .zero) { [self] result in
        if let answer = try? result.get() {
          dropWithdrawn(answer.lines)
        } else {
          asked.remove(peer)
        }
      }
    }
  }

  /// Deletes the rows of grants that a node remembers as withdrawn. A row returns if a log lists its grant later.
  func dropWithdrawn(_ lines: [RevocationLine]) {
    for line in lines where !line.stands {
      guard case .granted(let channel, let tenant, _) = line.revocation else { continue }
      let key = GrantKey(channel: channel, tenant: tenant)
      let isOwn = tokenHost.accounts.grantor(of: channel, to: tenant).map {
        let slot = tokens.slot(of: $0)
        return host.byMap(slot) == host.own && !tokens.review.blocks(slot)
      }
      if isOwn != true, !isListed(key) { keep(key, "", granted: false) }
    }
  }
}

extension GrantKey {
  /// nil: not a grant row's key.
  init?(row key: [UInt8]) {
    guard key.count == 25, key[0] == GrantRow.kind else { return nil }
    self.init(
      channel: SlotRows.channel(key), tenant: TenantID(UInt64(bigEndianBytes: key[17..<25])))
  }
}
