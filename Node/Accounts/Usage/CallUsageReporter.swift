import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import Token

/// Brings this node's totals of finished calls to the nodes that own the accounts. A row stays in an outbox in table `meta`
/// until a quorum of its account's replicas has it, so it outlasts a restart and a partition. On loop 0.
package final class CallUsageReporter: @unchecked Sendable {
  private static let outbox: [UInt8] = Array("usage-outbox/".utf8)
  /// The rows of one report stay far below `Limits.clusterCallBytes`.
  private static let reportRows: Int = 1_000
  /// Further rows are only on the disk, until the earlier ones are confirmed.
  private static let mostPending: Int = 100_000
  private static let collectionPause: Interval = .milliseconds(1_500)
  private static let reportTimeout: Interval = .seconds(15)
  private static let retryPause: Interval = .seconds(3)

  private unowned let tokenHost: TokenHost
  private var node: NodeContext { tokenHost.node }
  private let loop: EventLoop
  private var ledger: CallLedger = CallLedger(firstWriter: Random.uint64())
  /// The unconfirmed values, by account and key. No table is empty.
  private var pending: [TenantID: [[UInt8]: [UInt8]]] = [:]
  private var pendingCount: Int = 0
  /// The outbox has rows that `pending` lacks.
  private var hasOverflow: Bool = false
  /// The nodes with a report under way, or with a failed one a moment ago.
  private var busy: Set<NodeID> = []
  private var collectsAt: Instant = .zero

  init(_ tokenHost: TokenHost) {
    self.tokenHost = tokenHost
    loop = tokenHost.loop
  }

  /// Reads the outbox of an earlier run, before the node listens.
  func load() throws(Fault) { recall(try Self.readOutbox(in: node.store)) }

  func tick() {
    guard loop.now.monotonic >= collectsAt else { return }
    collectsAt = loop.now.monotonic + Self.collectionPause
    tokenHost.callUsage.expireOldDays()
    collect { [self] in send() }
    guard pending.isEmpty, exchange(&hasOverflow, with: false) else { return }
    node.store.read { [self] store in
      let rows: [Row]? = try? Self.readOutbox(in: store)
      loop.post { [self] in if let rows { recall(rows) } else { hasOverflow = true } }
    }
  }

  /// Persists the latest totals of a node that stops. With `sends`, their owners get a moment to take them. Not on a loop.
  package func flush(sends: Bool) {
    let collected: Signal = Signal()
    loop.post { [self] in
      collect { [self] in
        if sends { send() }
        collected.raise()
      }
    }
    guard collected.wait(milliseconds: 1_000), sends else { return }
    waitUntil(.milliseconds(300)) { loop.call { [self] in pending.isEmpty } ?? true }
  }

  /// Moves the shards' sums into the outbox.
  func collect(_ done: @escaping @Sendable () -> Void) {
    let left: CountDown = CountDown(node.shardCount, done)
    tokenHost.plane.eachShard { [self] shard in
      let entries: [CallTally.Entry] = shard.callTally.take()
      loop.post { [self] in
        var set: WriteSet = WriteSet()
        for row in ledger.add(entries, today: UsageRow.day(loop.now.wall)) {
          set.put(.meta, key: Self.outbox + row.key, value: row.value)
          note(row, replaces: true)
        }
        persist(set)
        left.step()
      }
    }
  }

  /// Forgets a deleted tenant. Its partners keep their own rows.
  func forget(_ account: TenantID, into set: inout WriteSet) {
    ledger.forget(account)
    guard pending[account] != nil || hasOverflow else { return }
    pendingCount -= pending.removeValue(forKey: account)?.count ?? 0
    let first: [UInt8] = Self.outbox + CallUsageRow.prefix(of: account)
    set.deleteRange(.meta, from: first, to: first + [0xff])
  }

  // MARK: the outbox

  private static func readOutbox(in store: Store) throws(Fault) -> [Row] {
    var rows: [Row] = []
    try unsafe store.scan(.meta, from: outbox, to: Store.after(prefix: outbox)) { key, value in
      unsafe rows.append(Row(key: [UInt8](key[outbox.count...]), value: [UInt8](value)))
      return rows.count <= mostPending
    }
    return rows
  }

  private func recall(_ rows: [Row]) {
    for row in rows where CallUsageRow.isKey(row.key) { note(row, replaces: false) }
  }

  private func note(_ row: Row, replaces: Bool) {
    guard let account = TokenRows.tenant(ofKey: row.key) else { return }
    if pending[account]?[row.key] == nil {
      guard pendingCount < Self.mostPending else { return hasOverflow = true }
      pendingCount += 1
    } else if !replaces {
      return
    }
    pending[account, default: [:]][row.key] = row.value
  }

  /// After a failed write the rows are still sent from memory, or sent once more after a restart.
  private func persist(_ set: WriteSet) {
    if !set.isEmpty { node.store.submit(set, synced: false, finishesWork: true) { _ in } }
  }

  // MARK: reports

  private func send() {
    if tokenHost.plane.isSealed { return }
    var reports: [NodeID: [Row]] = [:]
    for account in pending.keys.sorted() {
      let owner: NodeID = tokenHost.cluster?.owner(account) ?? .none
      guard !busy.contains(owner), let values = pending[account] else { continue }
      let free: Int = Self.reportRows - (reports[owner]?.count ?? 0)
      reports[owner, default: []] += values.prefix(free).map { Row(key: $0.key, value: $0.value) }
    }
    for (owner, rows) in reports.sorted(by: { $0.key < $1.key }) {
      send(rows.sorted { $0.key.lexicographicallyPrecedes($1.key) }, to: owner)
    }
  }

  private func send(_ rows: [Row], to owner: NodeID) {
    busy.insert(owner)
    let done: @Sendable (Fault?) -> Void = { [self] fault in
      guard fault == nil else {
        loop.schedule(after: Self.retryPause) { [self] in busy.remove(owner) }
        return
      }
      busy.remove(owner)
      confirm(rows)
      send()
    }
    guard let host = tokenHost.host, owner != host.own, owner != .none else {
      return tokenHost.callUsage.store(rows, done)
    }
    let report: ClusterCallUsageRows = ClusterCallUsageRows(
      keys: rows.map(\.key), values: rows.map(\.value))
    host.calls.call(
      owner, ClusterService.storeCallUsage, report, timeout: Self.reportTimeout, on: loop
    ) { done($0.fault) }
  }

  private func confirm(_ rows: [Row]) {
    var set: WriteSet = WriteSet()
    for row in rows {
      guard let account = TokenRows.tenant(ofKey: row.key), pending[account]?[row.key] == row.value
      else { continue }
      pending[account]?[row.key] = nil
      if pending[account]?.isEmpty == true { pending[account] = nil }
      pendingCount -= 1
      set.delete(.meta, key: Self.outbox + row.key)
    }
    persist(set)
  }
}
