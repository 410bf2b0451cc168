import ControlPlane
import DataPlane
import Digest
import NodeCore
import PeerRpc
package import Token
import TrustMessages

/// Hosts the `RightsBoard`: persists it, shows it in `node.rights`, and keeps it equal to the accounts here. On loop 0.
package final class RightsHost: @unchecked Sendable {
  /// The rows in table `meta` have this prefix before their entries' keys.
  private static let prefix: [UInt8] = Array("rb".utf8)
  /// The time between two passes over all entries and accounts while neither changes.
  private static let sweepPeriod: Interval = .seconds(60)

  private unowned let tokenHost: TokenHost
  private var node: NodeContext { tokenHost.node }
  private var loop: EventLoop { tokenHost.loop }
  package private(set) var board: RightsBoard = RightsBoard()
  /// The keys whose rows are out of date, and are in no write.
  private var unwritten: Set<RightsEntry.Key> = []
  private var isWriting: Bool = false
  /// The callers of `flush` that wait for the next write.
  private var flushes: [@Sendable (Fault?) -> Void] = []
  /// An account may differ from the board.
  private var isReviewDue: Bool = true
  private var restoring: Set<TenantID> = []
  private var sweepsAt: Instant = .zero
  /// The bounds have refused an entry since the last sweep.
  private var hasRefused: Bool = false

  init(_ tokenHost: TokenHost) { self.tokenHost = tokenHost }

  /// Reads the rows, and adds the policies that a crash has left in accounts only. Before the loops use the host.
  func load() throws(Fault) {
    // The first sweep drops the expired entries.
    let wall: Instant = node.clock.isTrusted ? node.clock.now : .zero
    for row in try node.store.rows(.meta, prefix: Self.prefix) {
      guard let entry = RightsEntry(decoding: row.value) else {
        node.log.error("cannot read a stored policy or ban", ["key": .of(Text.hex(row.key))])
        continue
      }
      if !board.merge(entry, at: wall) { unwritten.insert(entry.key) }
    }
    tokenHost.receive(board)
    for case .publish(let entry) in tokenHost.accounts.policyRepairs.values
    where entry.policy != nil {
      if board.merge(entry, at: wall) { unwritten.insert(entry.key) }
    }
    show()
    if node.settings.cluster == nil { node.rights.change { $0.isCurrent = true } }
  }

  // MARK: changes

  /// Applies entries here at once, and sends them to all nodes. `done` gets the nodes that have not persisted them.
  package func publish(_ entries: [RightsEntry], _ done: @escaping ([String]) -> Void = { _ in }) {
    let accepted: [RightsEntry.Key] = merge(entries, isBounded: true)
    let isRefused: Bool = accepted.count < entries.count
    if isRefused {
      hasRefused = true
      node.problems.say(
        "bans", "there are too many bans or policies of peers, so new ones are not enforced",
        cure: "remove the peer that sends them")
    }
    let own: String = tokenHost.cluster.map { $0.rights.label(of: $0.host.own) } ?? "this node"
    gather([true, false]) { (isLocal, end: @escaping @Sendable ([String]) -> Void) in
      if isLocal { return flush { end($0 == nil && !isRefused ? [] : [own]) } }
      if let cluster = tokenHost.cluster { return cluster.rights.push(accepted, end) }
      // Only the directory of a cluster's stopped node has no eraser.
      end(tokenHost.eraser == nil ? ["all other nodes"] : [])
    } then: { (lists: [[String]]) in
      done(lists.joined().sorted())
    }
  }

  /// Returns the keys of the entries that the bounds have not refused. The caller flushes.
  @discardableResult
  func merge(_ entries: [RightsEntry], isBounded: Bool) -> [RightsEntry.Key] {
    loop.assertCurrent()
    var accepted: [RightsEntry.Key] = []
    var hasChanged: Bool = false
    for entry in entries {
      // The engine has applied the bounds to its tenants' policies.
      let isOwn: Bool = entry.key.ownTenant != nil
      guard !isBounded || isOwn || board.hasSpace(for: entry) else { continue }
      accepted.append(entry.key)
      guard board.merge(entry, at: loop.now.wall) else { continue }
      unwritten.insert(entry.key)
      hasChanged = true
      if isOwn { scheduleReview() }
    }
    if hasChanged { show() }
    return accepted
  }

  private func show() {
    tokenHost.receive(board)
    node.rights.change { $0.table = board.table }
    tokenHost.host?.news.noteChange(of: .rights)
  }

  /// Takes a tenant's deletion or creation. Its owner may run a version that knows no policies.
  func receive(_ tenant: TenantID, _ state: TenantState, created: Instant) {
    if let removal = board.removal(of: tenant, created: created, isDeleted: state == .deleted) {
      publish([removal])
    }
  }

  // MARK: rows

  /// Calls `done` once the board as it is now is on the disk. A failed write is repeated each second.
  func flush(_ done: @escaping @Sendable (Fault?) -> Void) {
    flushes.append(done)
    write()
  }

  private func write() {
    if isWriting { return }
    let waiting: [@Sendable (Fault?) -> Void] = exchange(&flushes, with: [])
    if unwritten.isEmpty {
      for done in waiting { done(nil) }
      return
    }
    var set = WriteSet()
    var keys: [RightsEntry.Key] = []
    for key in unwritten where set.bytes.count < RightsLimits.pageBytes {
      keys.append(key)
      if let entry = board[key] {
        set.put(.meta, key: Self.prefix + key.bytes, value: entry.encoded)
      } else {
        set.delete(.meta, key: Self.prefix + key.bytes)
      }
    }
    unwritten.subtract(keys)
    let isLast: Bool = unwritten.isEmpty
    isWriting = true
    node.store.submit(set, synced: true, finishesWork: true) { [self, tokenHost, keys] result in
      tokenHost.loop.post { [self] in
        isWriting = false
        if let fault = result.fault {
          unwritten.formUnion(keys)
          for done in waiting + exchange(&flushes, with: []) { done(fault) }
          return
        }
        if isLast { for done in waiting { done(nil) } } else { flushes += waiting }
        write()
      }
    }
  }

  // MARK: accounts

  /// Once a second.
  func tick() {
    if loop.now.monotonic >= sweepsAt { sweep() }
    if isReviewDue { review() }
    write()
    tokenHost.cluster?.rights.tick()
  }

  private func sweep() {
    sweepsAt = loop.now.monotonic + Self.sweepPeriod
    isReviewDue = true
    if !exchange(&hasRefused, with: false) { node.problems.end("bans") }
    guard node.clock.isTrusted else { return }
    let expired: [RightsEntry.Key] = board.expire(at: node.clock.now)
    unwritten.formUnion(expired)
    if !expired.isEmpty { show() }
  }

  /// Has the accounts compared with the board at the next tick, after either has changed.
  func scheduleReview() { isReviewDue = true }

  private func review() {
    // A tenant that this node does not serve yet, and a write that fails, are looked at again.
    isReviewDue = false
    var missing: [RightsEntry] = []
    var outlived: [String] = []
    for (tenant, repair) in tokenHost.accounts.policyRepairs {
      isReviewDue = true
      guard tokenHost.cluster?.serves(tenant) ?? (tokenHost.eraser != nil) else { continue }
      switch repair {
      case .publish(let entry): missing.append(entry)
      case .restore(let org): restore(org)
      case .outlived(let org): outlived.append(org)
      }
    }
    if !missing.isEmpty { publish(missing) }
    report(outlived: outlived.min())
    reportUnfinished()
  }

  private func restore(_ org: String) {
    guard restoring.insert(TenantID(org: org)).inserted else { return }
    let action: TokenAction = .trust(.restorePolicy(TrustFilter(name: org)))
    tokenHost.submitHere(TokenRequest(.admin(actor: TokenHost.restorer), action)) { [self] result in
      restoring.remove(TenantID(org: org))
      if let fault = result.fault {
        node.log.error("cannot restore a policy", ["tenant": .of(org), "why": .of(fault)])
      } else {
        node.log.warn("restored a policy that the tenant's account had lost", ["tenant": .of(org)])
      }
    }
  }

  // MARK: problems

  private func report(outlived org: String?) {
    guard let org else { return node.problems.end("tenants") }
    node.problems.say(
      "tenants", "tenant \(org) is from before its deletion, so its policy is not enforced",
      cure: "posthouse tenant delete \(org), and create the tenant again")
  }

  /// Each tenant's owner reports its policy's forks and rotations, so that `check` names them once.
  func reportUnfinished() {
    let own: [String: TenantPolicy] = board.table.policies.filter {
      isOrgName($0.key) && tokenHost.knows(TenantID(org: $0.key))
    }
    let warnings: PolicyWarnings = PolicyWarnings(problems: node.problems)
    warnings.report(forksOf: own)
    warnings.report(rotationsOf: own)
  }
}
