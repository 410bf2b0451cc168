import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import Report
import SlotStore
import Token

/// Messages are counted where their channel is, accounts are where their tenant is. A shard reports what it has counted
/// for a tenant on a day in all, until the tenant's node has confirmed it: a report that comes twice, or late, changes
/// nothing, as its row holds the total of that one writer.
final class UsageReporter: AccountsPart, @unchecked Sendable {
  /// Usage of other nodes' tenants that their nodes have not confirmed.
  private var reports: [UsageKey: UsageReport] = [:]
  private var reporting: Set<NodeID> = []
  private var usageQueue: [UsageCall] = []
  private(set) var isCountingUsage = false

  /// Reports kept until they are confirmed. More: the least is not lost, as the next count of the tenant brings its
  /// total, but nothing is sent of those that do not publish again before the node restarts and reads its rows.
  private static let mostReports = 200_000

  func forget(_ tenant: TenantID) { reports = reports.filter { $0.key.tenant != tenant } }

  /// Whether a shard's counts miss the tenant's slot.
  /// Shards write under plain keys, so a relocated tenant's node reports to itself.
  func needsReport(for tenant: TenantID) -> Bool {
    !tokens.owns(tenant) || SlotSpace.isPrivate(tokens.slot(of: tenant))
      || tokenHost.homes.frozen.contains(tenant)
  }

  func report(_ count: UsageDelta) { note(count.total) }

  private func note(_ report: UsageReport) {
    let key = UsageKey(report)
    if reports[key] == nil, reports.count >= Self.mostReports { return }
    reports[key] = report
  }

  /// Counts of earlier runs: nobody knows which of them were confirmed.
  func readUsage() throws(Fault) {
    let first = [UsageRow.kind]
    let end = [UsageRow.kind + 1]
    // The starting thread calls this function, and only the loop may read `loop.now`.
    let oldest = UsageRow.day(Timestamp.now()) &- UInt32(Limits.usageDays)
    try unsafe node.store.scan(.tokens, from: first, to: end) { key, value in
      if let report = unsafe UsageReport(row: [UInt8](key), [UInt8](value)), report.day >= oldest {
        note(report)
      }
      return true
    }
  }

  func sendReports() {
    if reports.isEmpty || map.version == 0 { return }
    var byNode: [NodeID: [UsageReport]] = [:]
    for report in reports.values {
      let to = tokens.owner(report.tenant)
      if !needsReport(for: report.tenant) {
        // The row of this count is here already.
        reports[UsageKey(report)] = nil
      } else if to != .none, !reporting.contains(to) {
        byNode[to, default: []].append(report)
      }
    }
    for (peer, list) in byNode { send(Array(list.prefix(UsageReport.most)), to: peer) }
  }

  private func send(_ list: [UsageReport], to peer: NodeID) {
    reporting.insert(peer)
    host.calls.call(
      peer, .usage, UsageReport.encode(list), timeout: .seconds(5), on: loop
    ) { [self] result in
      reporting.remove(peer)
      // Reports that were not confirmed are sent again in a second, to the node that has the tenant
      // then.
      guard case .success = result else { return }
      for report in list where reports[UsageKey(report)] == report {
        reports[UsageKey(report)] = nil
      }
    }
  }

  // MARK: counting

  func serveUsage(_ bytes: [UInt8], _ reply: @escaping ClusterCalls.Reply) {
    guard let list = try? UsageReport.decode(bytes) else {
      return reply(.failure(Fault(.badRequest)))
    }
    guard list.allSatisfy({ acceptsUsage(of: $0.tenant) }) else {
      return reply(.failure(Fault(.unavailable, "a tenant is not this node's")))
    }
    usageQueue.append(
      UsageCall(reports: list.filter { !tokenHost.accounts.isDeleted($0.tenant) }, reply: reply))
    if !isCountingUsage { countNext() }
  }

  private func acceptsUsage(of tenant: TenantID) -> Bool {
    tokens.owns(tenant) && tokens.holds.held[tokens.slot(of: tenant)] == nil
      && !tokenHost.homes.frozen.contains(tenant)
  }

  /// One call after the other: each looks at the rows that the one before it wrote.
  private func countNext() {
    guard !usageQueue.isEmpty else {
      isCountingUsage = false
      return
    }
    isCountingUsage = true
    let call = usageQueue.removeFirst()
    node.store.read { [self, homes = tokenHost.homes] store in
      let found = Result { () throws(Fault) -> ([UsageReport], WriteSet) in
        var rises: [UsageReport] = []
        var set = WriteSet()
        for report in call.reports {
          let key = UsageRow.key(tenant: report.tenant, day: report.day, writer: report.writer)
          let stored = homes.storedKey(key)
          let old = try store.get(.tokens, key: stored).flatMap { UsageReport(row: key, $0) }
          guard report.messages > old?.messages ?? 0 || report.bytes > old?.bytes ?? 0 else {
            continue
          }
          var rise = report
          rise.messages -= min(rise.messages, old?.messages ?? 0)
          rise.bytes -= min(rise.bytes, old?.bytes ?? 0)
          rises.append(rise)
          set.put(
            .tokens, key: stored,
            value: UsageRow.value(messages: report.messages, bytes: report.bytes, tokens: 0))
        }
        return (rises, set)
      }
      loop.post { [self] in count(found, call.reply) }
    }
  }

  private func count(
    _ found: Result<([UsageReport], WriteSet), Fault>, _ reply: @escaping ClusterCalls.Reply
  ) {
    func end(_ result: Result<[UInt8], Fault>) {
      reply(result)
      countNext()
    }
    switch found {
    case .failure(let fault): end(.failure(fault))
    case .success(let (rises, set)):
      if rises.isEmpty { return end(.success([])) }
      node.store.submit(set, synced: true) { [self] result in
        loop.post { [self] in
          if case .failure(let fault) = result {
            reply(.failure(fault))
            return countNext()
          }
          for rise in rises {
            tokenHost.receiveUsage(
              rise.tenant, day: rise.day, messages: rise.messages, bytes: rise.bytes)
          }
          tokenHost.spreadQuotas()
          reply(.success([]))
          countNext()
        }
      }
    }
  }
}

/// The key of a count: of one tenant on one day by one writer.
struct UsageKey: Hashable, Sendable {
  var tenant: TenantID
  var day: UInt32
  var writer: UInt64
  init(_ report: UsageReport) {
    tenant = report.tenant
    day = report.day
    writer = report.writer
  }
}

/// Another node's reports that wait to be counted.
struct UsageCall {
  var reports: [UsageReport]
  var reply: ClusterCalls.Reply
}
