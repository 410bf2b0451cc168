import Activity
package import AdminMessages
import ClusterMessages
import ControlPlane
import DataPlane
import Digest
package import NodeCore
import PeerRpc
import Token

/// Stores and reads the usage by skill and caller of this node's accounts. The rows are never loaded into memory. On loop 0.
package final class CallUsageStore: @unchecked Sendable {
  package typealias Reply = @Sendable (Result<AdminCallUsagePage, Fault>) -> Void

  private struct Report: Sendable {
    let rows: [Row]
    let slots: Set<UInt16>
    let done: @Sendable (Fault?) -> Void
  }

  /// Each node has one report under way, so only a stalled disk lets so many wait.
  private static let mostReports: Int = 256
  private static let notHere: Fault = Fault(.unavailable, "the tenant moves to another node")

  private unowned let tokenHost: TokenHost
  private var node: NodeContext { tokenHost.node }
  private let loop: EventLoop
  /// Only the first is being written, as each is compared with the stored rows.
  private var reports: Fifo<Report> = Fifo()
  private var expiredOn: UInt32 = 0

  init(_ tokenHost: TokenHost) {
    self.tokenHost = tokenHost
    loop = tokenHost.loop
  }

  /// Before the node listens for others.
  func serve(on host: ClusterHost) {
    host.calls.serve(ClusterService.storeCallUsage) { [unowned self] report, _, reply in
      guard report.keys.count == report.values.count, report.keys.allSatisfy(CallUsageRow.isKey)
      else { return reply(.failure(Fault(.badRequest, "the report has a row that is no usage"))) }
      store(zip(report.keys, report.values).map { Row(key: $0, value: $1) }) { fault in
        reply(fault.map { .failure($0) } ?? .success(ClusterEmpty()))
      }
    }
    host.calls.serve(ClusterService.readCallUsage) { [unowned self] asked, _, reply throws(Fault) in
      readHere(try AdminCallUsageQuery(request: asked.request)) { page in
        reply(page.map { ClusterOperatorResponse(answer: $0.encoded()) })
      }
    }
  }

  private func serves(_ account: TenantID) -> Bool { tokenHost.cluster?.serves(account) ?? true }

  private func exists(_ account: TenantID) -> Bool {
    tokenHost.knows(account) && !tokenHost.accounts.isDeleted(account)
  }

  // MARK: writing

  func isWriting(to slot: UInt16) -> Bool { reports.contains { $0.slots.contains(slot) } }

  /// `done` gets nil once a quorum has the rows. Rows of an account that does not exist are discarded.
  func store(_ rows: [Row], _ done: @escaping @Sendable (Fault?) -> Void) {
    let accounts: Set<TenantID> = Set(rows.compactMap { TokenRows.tenant(ofKey: $0.key) })
    guard accounts.allSatisfy(serves) else { return done(Self.notHere) }
    guard reports.count < Self.mostReports else {
      return done(Fault(.unavailable, "too many reports of usage wait for the disk"))
    }
    reports.append(
      Report(rows: rows, slots: Set(accounts.map(tokenHost.homes.slot(of:))), done: done))
    if reports.count == 1 { writeNext() }
  }

  private func writeNext() {
    guard let report = reports.first else { return }
    node.readRepairing { [homes = tokenHost.homes] store throws(Fault) in
      try report.rows.map { row throws(Fault) in try Self.newer(row, homes, in: store) }
    } then: { [self] _, result in
      loop.post { [self] in
        switch result {
        case .success(let rows): write(rows)
        case .failure(let fault): finishWrite()?.done(fault)
        }
      }
    }
  }

  /// A report that has timed out may arrive after a later one.
  private static func newer(_ row: Row, _ homes: AccountHomes, in store: Store) throws(Fault) -> Row
  {
    func calls(_ value: [UInt8]) -> UInt64 { (try? AdminCallUsage(decoding: value))?.calls ?? 0 }
    guard let stored = try store.get(.tokens, key: homes.storedKey(row.key)),
      calls(stored) > calls(row.value)
    else {
      return row
    }
    return Row(key: row.key, value: stored)
  }

  private func write(_ rows: [Row]) {
    var set: WriteSet = WriteSet()
    var slots: Set<UInt16> = []
    for row in rows {
      guard let account = TokenRows.tenant(ofKey: row.key), serves(account) else {
        finishWrite()?.done(Self.notHere)
        return
      }
      guard exists(account) else { continue }
      set.put(.tokens, key: tokenHost.homes.storedKey(row.key), value: row.value)
      slots.insert(tokenHost.homes.slot(of: account))
    }
    guard !set.isEmpty else {
      finishWrite()?.done(nil)
      return
    }
    node.store.submit(set, synced: true) { [self, slots] result in
      loop.post { [self] in
        guard let done = finishWrite()?.done else { return }
        guard case .success(let position) = result, let quorum = node.awaitedQuorum else {
          return done(result.fault)
        }
        quorum.confirm(slots.sorted(), at: position) { [loop] fault in loop.post { done(fault) } }
      }
    }
  }

  private func finishWrite() -> Report? {
    defer { writeNext() }
    return reports.pop()
  }

  /// Deletes the rows beyond the retention once a day, also those of replicas and of accounts that have left.
  func expireOldDays() {
    let today: UInt32 = UsageRow.day(loop.now.wall)
    guard exchange(&expiredOn, with: today) != today else { return }
    node.store.read { store in
      // The next day repeats a deletion that has failed.
      guard let set = try? CallUsageScan.expiry(in: store, today: today), !set.isEmpty else {
        return
      }
      store.submit(set, synced: false, reclaims: true) { _ in }
    }
  }

  // MARK: reading

  /// Has the account's node answer. `reply` is called on any thread.
  package func read(_ query: AdminCallUsageQuery, _ reply: @escaping Reply) {
    let owner: NodeID = tokenHost.cluster?.owner(TenantID(org: query.account)) ?? .none
    guard let host = tokenHost.host, owner != host.own, owner != .none else {
      return readHere(query, reply)
    }
    let place: String = "the node that has the usage of \(query.account)"
    host.calls.call(
      owner, ClusterService.readCallUsage, ClusterOperatorRequest(request: query.encoded()),
      timeout: .milliseconds(Limits.clusterCallMilliseconds), on: loop
    ) { result in
      switch result.fault?.code {
      case .unreachable, .deadlineExceeded:
        reply(.failure(Fault(.unavailable, "\(place) does not answer")))
      case .unimplemented:
        // A node of 0.3.0 counts no calls by skill. It charges them to the skill's tenant, and refuses no partner over its
        // quota.
        reply(.failure(Fault(.unavailable, "\(place) must be upgraded to 0.4.0 or later")))
      default:
        reply(Result { () throws(Fault) in try AdminCallUsagePage(request: result.get().answer) })
      }
    }
  }

  private func readHere(_ query: AdminCallUsageQuery, _ reply: @escaping Reply) {
    let account: TenantID = TenantID(org: query.account)
    guard serves(account) else { return reply(.failure(Self.notHere)) }
    guard exists(account) else {
      return reply(.failure(Fault(.notFound, "no tenant or peer has this name")))
    }
    let today: UInt32 = UsageRow.day(loop.now.wall)
    node.readRepairing { [homes = tokenHost.homes] store throws(Fault) in
      try CallUsageScan.page(of: query, homes: homes, in: store, today: today)
    } then: { _, page in
      reply(page)
    }
  }
}
