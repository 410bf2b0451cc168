import Accounts
import Activity
import AdminMessages
import Console
import ControlPlane
import DataPlane
import Engine
import Grpc
import NodeCore
import Queue
import RegistryHost
import Tls
import Token

/// Measures this node's busiest channels, slowest readers and largest tenants, on demand and from
/// memory. A survey visits one loop after the other; the state between surveys belongs to loop 0.
final class ActivitySurvey: @unchecked Sendable {
  private typealias Reader = (session: SessionID, row: AdminSlowReader)

  /// The results so far, handed from loop to loop.
  private struct Tally: Sendable {
    var activity = AdminActivity()
    var channels = Ranking<AdminChannelRate>()
    var readers = Ranking<Reader>()
    var calls: QueueFacts.Totals = .zero
  }

  /// The skills in one ranking that delay the next by a second.
  private static let skillsOfSecond: Int = 2_000

  private unowned let node: any OperatedNode
  private var waiting: [@Sendable (AdminActivity) -> Void] = []
  private var began: Instant?
  private var latest = AdminActivity()
  private var tenants: [AdminTenant] = []
  private var tenantsDue = Instant.zero
  private var queues: [AdminQueue] = []
  private var queuesDue: Instant = .zero
  /// The bytes sent to each node when the last survey began.
  private var sent: [NodeID: Int] = [:]
  /// The counts are those of the last survey.
  private let calls: Guarded<QueueFacts.Totals> = Guarded(.zero)
  /// The gauges are those of all queues at their last ranking.
  private var backlog: QueueFacts = .empty
  private var home: EventLoop { node.loops[0] }

  init(node: any OperatedNode) { self.node = node }

  /// Replies on loop 0. Rates are averages since the survey before, if that one is recent.
  func activity(_ reply: @escaping @Sendable (AdminActivity) -> Void) {
    home.post { [self] in
      let window = began.map { home.now.monotonic - $0 } ?? ConsoleLimits.stale
      if waiting.isEmpty, window < ConsoleLimits.reuse { return reply(latest) }
      waiting.append(reply)
      guard waiting.count == 1 else { return }
      began = home.now.monotonic
      var tally = Tally()
      if window < ConsoleLimits.stale { tally.activity.windowNs = window.nanoseconds }
      tally.activity.sent = measureSent(nanoseconds: tally.activity.windowNs)
      countChannels(shard: 0, from: 0, tally)
    }
  }

  private func measureSent(nanoseconds: Int64) -> [AdminPeerRate] {
    let before = exchange(&sent, with: node.cluster?.tls.sentBytes ?? [:])
    guard nanoseconds > 0 else { return [] }
    return sent.map { peer, bytes in
      let rate = Double(bytes - (before[peer] ?? 0)) * 1e9 / Double(nanoseconds)
      return AdminPeerRate(nodeID: peer.description, bytesPerSecond: rate)
    }
  }

  private func measureCalls(_ totals: QueueFacts.Totals, into activity: inout AdminActivity) {
    let before: QueueFacts.Totals = exchange(&calls.value, with: totals)
    guard activity.windowNs > 0 else { return }
    let seconds: Double = Double(activity.windowNs) / 1e9
    let failures: [CallOutcome] = [.errored, .refused, .expired, .dead, .aborted]
    let failed: Int = failures.reduce(0) { $0 + totals.outcomes[$1] - before.outcomes[$1] }
    activity.callsPerSecond = Double(totals.submitted - before.submitted) / seconds
    activity.failedCallsPerSecond = Double(failed) / seconds
  }

  private func countChannels(shard index: Int, from start: Int, _ tally: Tally) {
    guard index < node.shardCount else {
      var activity = tally.activity
      activity.channels = tally.channels.entries
      measureCalls(tally.calls, into: &activity)
      return nameReaders(tally.readers.entries[...], activity)
    }
    let shard = node.shards[index]
    shard.loop.post { [self] in
      var tally = tally
      if start == 0 { tally.calls += shard.queues.totals }
      let seconds = Double(tally.activity.windowNs) / 1e9
      let end = start + ConsoleLimits.channelsPerTurn
      let hasMore = shard.engine.survey(start..<end, at: shard.loop.now) {
        channel, traffic, subscribers in
        guard seconds > 0 else { return }
        let messages = Double(traffic.messages) / seconds
        let bytes = Double(traffic.bytes) / seconds
        tally.activity.messagesPerSecond += messages
        tally.activity.bytesPerSecond += bytes
        tally.channels.offer(
          messages,
          AdminChannelRate(
            name: channel.name, tenant: channel.org, messagesPerSecond: messages,
            bytesPerSecond: bytes, subscribers: UInt64(subscribers)))
      } lagging: { channel, session, behind, stalled in
        tally.activity.slowReaderCount += 1
        let row = AdminSlowReader(
          channel: channel.name, behind: behind, stalledNs: stalled.nanoseconds)
        tally.readers.offer(Double(behind), (session, row))
      }
      countChannels(shard: hasMore ? index : index + 1, from: hasMore ? end : 0, tally)
    }
  }

  /// Looks up each reader on the loop of its connection, or of its link.
  private func nameReaders(_ readers: ArraySlice<Reader>, _ activity: AdminActivity) {
    guard let (session, row) = readers.first else { return addGossip(activity) }
    let isLocal = session.loop < node.shardCount
    let shard = node.shards[isLocal ? session.loop : 0]
    shard.loop.post { [self] in
      var activity = activity
      var row = row
      let link = session.loop - LinkHost.firstLoop
      if isLocal {
        row.reader = shard.sessions.find(session)?.call.peer.text ?? ""
      } else if let links = node.links?.links, links.indices.contains(link) {
        row.reader = "via \(links[link].name)"
      }
      activity.slowReaders.append(row)
      nameReaders(readers.dropFirst(), activity)
    }
  }

  private func addGossip(_ activity: AdminActivity) {
    let registry = node.registryHost
    (registry?.loop ?? home).post { [self] in
      var activity = activity
      activity.gossip = registry.map(RegistryAdmin.gossip)
      activity.gossip?.peers.removeAll { $0.failing == 0 }
      home.post { [self, activity] in
        guard let began, began >= tenantsDue else { return rankQueues(activity) }
        tenantsDue = began
        rankTenants(after: "", Ranking(), activity)
      }
    }
  }

  /// Reads one page of this node's tenants a turn. Each page delays the next ranking by a second,
  /// which keeps the average cost independent of the number of tenants.
  private func rankTenants(
    after: String, _ ranking: Ranking<AdminTenant>, _ activity: AdminActivity
  ) {
    let page = TokenAction.listTenants(after: after, limit: Limits.listRows)
    node.tokenHost.submitHere(TokenRequest(.admin(actor: "operator"), page)) { [self] result in
      guard case .success(.tenants(let views, let next)) = result else {
        return rankQueues(activity)
      }
      tenantsDue = tenantsDue + ConsoleLimits.reuse
      var ranking = ranking
      for view in views where view.state != .deleted {
        ranking.offer(Double(view.today.messages), AdminCalls(node: node).tenant(view))
      }
      guard next.isEmpty else {
        return home.post { [self, ranking] in rankTenants(after: next, ranking, activity) }
      }
      tenants = ranking.entries
      rankQueues(activity)
    }
  }

  /// Like tenants, many skills are ranked less often.
  private func rankQueues(_ activity: AdminActivity) {
    guard let began, began >= queuesDue else { return finish(activity) }
    let ranking: Guarded<QueueRanking> = Guarded(QueueRanking())
    let seen: Guarded<Int> = Guarded(0)
    let sum: Guarded<QueueFacts> = Guarded(.empty)
    let offer: @Sendable (AdminQueue) -> Void = { skill in ranking.change { $0.offer(skill) } }
    let isWanted: @Sendable (QueueView) -> Bool = { view in
      seen.change { $0 += 1 }
      return view.isUnserved || view.facts.mayHaveProblem
        || view.facts.backlog + view.facts.recentCalls > 0
    }
    let visit: @Sendable (AdminQueue) -> Void = { skill in
      offer(skill)
      sum.change {
        $0.waiting += Int(clamping: skill.waiting)
        $0.running += Int(clamping: skill.running)
        $0.asking += Int(clamping: skill.figures?.asking ?? 0)
      }
    }
    SkillWalk(node: node, isWanted: isWanted, visit: visit).run { [self] in
      backlog = sum.value
      // Unused skills rank by name, so the first page has all that can be shown.
      QueueAdmin(node: node).listHere(
        AdminListQueuesRequest(limit: UInt32(ConsoleLimits.queues)), home
      ) { [self] page in
        for skill in (try? page.get().queues) ?? [] { offer(skill) }
        queues = ranking.value.entries
        queuesDue = began + .seconds(Int64(seen.value / Self.skillsOfSecond))
        finish(activity)
      }
    }
  }

  private func finish(_ activity: AdminActivity) {
    latest = activity
    latest.tenants = tenants
    latest.queues = queues
    latest.waitingCalls = UInt64(backlog.waiting)
    latest.runningCalls = UInt64(backlog.running)
    latest.askingCalls = UInt64(backlog.asking)
    for reply in exchange(&waiting, with: []) { reply(latest) }
  }
}
