internal import AdminMessages
internal import Base
public import Checks
internal import Json
public import Ring
internal import Trust
internal import TrustMessages

/// Merges the reports of all nodes into the document that the page shows. `Proto/openapi/console.yaml`
/// describes the document. Its size does not depend on the number of channels or tenants.
public struct Overview {
  private let health: Health
  private let map: RingMap
  private let journal: Journal

  /// `map`: an empty one for a node without a cluster.
  public init(_ health: Health, map: RingMap, journal: Journal) {
    self.health = health
    self.map = map
    self.journal = journal
  }

  /// The document as JSON in UTF-8.
  public var bytes: [UInt8] {
    let slow = health.reports.reduce(UInt64(0)) { $0 &+ ($1.activity?.slowReaderCount ?? 0) }
    return JsonValue.object([
      ("node", .string(health.name)), ("cluster", .string(health.members?.cluster ?? "")),
      ("time_ms", .milliseconds(health.wall.nanoseconds)), ("checks", checks), ("ring", ring),
      ("nodes", nodes), ("channels", channels), ("slow_readers", slowReaders),
      ("slow_reader_count", .count(slow)), ("tenants", tenants), ("queues", queues),
      ("federation", federation), ("events", events), ("regions", RegionRows(health).json),
    ]).bytes
  }

  private var checks: JsonValue {
    .rows(health.judge()) {
      [
        ("check", .string($0.check)), ("result", .string($0.grade.rawValue)),
        ("found", .string($0.text)), ("do", .string($0.advice)), ("nodes", .strings($0.nodes)),
        ("skills", .strings($0.skills)), ("causes", .strings($0.causes)),
        ("card", .string((CheckName(rawValue: $0.check) ?? .node).card)),
      ]
    }
  }

  private var federation: JsonValue {
    let found = health.reports.lazy.compactMap(\.federation).first ?? TrustPeers()
    let guests = JsonValue.rows(found.guests) {
      [
        ("name", .string($0.name)), ("revoked", .bool($0.revoked)),
        ("last_seen_ms", .milliseconds($0.lastSeenUnixNs)),
      ]
    }
    return .object([
      ("name", .string(found.cluster)), ("peers", .rows(found.peers) { $0.members }),
      ("guests", guests),
    ])
  }

  // MARK: the ring

  private var ring: JsonValue {
    guard health.members != nil else { return .null }
    var leaving: [String: [String]] = [:]
    // After a failover the map leads slots back to their old owner, but none moves before that node is up.
    let up = Set(
      (health.members?.nodes ?? []).filter { ["self", "alive"].contains($0.member) }.map(\.nodeID))
    for slot in map.movingSlots {
      guard let target = map.move(of: slot)?.target.owner, up.contains(target.description)
      else { continue }
      leaving[map.name(of: map.owner(of: slot)), default: []].append(map.name(of: target))
    }
    let moving = JsonValue.rows(leaving.sorted { $0.key < $1.key }) {
      [
        ("node", .string($0.key)), ("slots", .count($0.value.count)),
        ("to", .strings(Set($0.value).sorted())),
      ]
    }
    return .object([
      ("version", .count(map.version)), ("slots", .count(map.slotCount)),
      ("replicas", .count(map.replicas)), ("replicas_placed", .count(map.placedReplicas)),
      ("replicas_intended", .count(health.ring.intended.replicas)), ("moving", moving),
    ])
  }

  private var events: JsonValue {
    .rows(journal.events.reversed()) {
      [
        ("time_ms", .milliseconds($0.time.nanoseconds)), ("kind", .string($0.kind.rawValue)),
        ("node", .string($0.node)), ("slots", .count($0.slots)),
        ("to", .strings($0.targets.sorted())),
      ]
    }
  }

  // MARK: nodes

  private var nodes: JsonValue {
    let members =
      health.members?.nodes.filter { !$0.forgotten }
      ?? [
        AdminClusterNode(
          name: health.name, member: "self", version: health.status.version,
          commit: health.status.commit)
      ]
    let reports = Dictionary(health.reports.map { ($0.nodeID, $0) }) { first, _ in first }
    let places = Dictionary(health.ring.nodes.map { ($0.nodeID, $0) }) { first, _ in first }
    let convergence = Convergence(health.reports.compactMap { $0.activity?.gossip })
    return .rows(members) { node in
      let place = places[node.nodeID]
      let follows = place.map { $0.copies - $0.owned } ?? 0
      let report = reports[node.nodeID].map { Self.report($0, members, convergence) }
      return [
        ("name", .string(node.name)), ("zone", .string(place?.zone ?? node.zone)),
        ("region", .string(place?.region ?? node.region)), ("version", .string(node.version)),
        ("commit", .string(node.commit)),
        ("member", .string(node.member)), ("ring", .string(node.ring)),
        ("hosts_metadata", .bool(node.hostsMetadata)), ("slots", .count(node.owned)),
        ("follows", .count(follows)), ("copies_wanted", .count(node.copiesWanted)),
        ("copies_whole", .count(node.copiesWhole)), ("report", report ?? .null),
      ]
    }
  }

  private static func report(
    _ report: AdminNodeReport, _ members: [AdminClusterNode], _ convergence: Convergence
  ) -> JsonValue {
    let status = report.status ?? AdminNodeStatus()
    let activity = report.activity ?? AdminActivity()
    let known = Dictionary(report.peers.map { ($0.nodeID, $0) }) { first, _ in first }
    let peers = members.map { known[$0.nodeID] }
    let links = peers.map { peer -> String in
      guard let peer else { return "" }
      return !peer.linked ? "down" : peer.congested ? "congested" : "up"
    }
    let trips = peers.map { JsonValue.integer(($0?.rttMedianNs ?? 0) / 1_000) }
    func rate(_ value: Double) -> JsonValue { activity.windowNs > 0 ? .rate(value) : .null }
    return .object([
      ("ready", .bool(status.ready)), ("streams", .count(status.sessions)),
      ("channels", .count(status.channelsActive)), ("tenants", .count(status.tenants)),
      ("disk_free_bytes", .count(status.diskFreeBytes)),
      ("messages_per_second", rate(activity.messagesPerSecond)),
      ("bytes_per_second", rate(activity.bytesPerSecond)), ("links", .strings(links)),
      ("calls_per_second", rate(activity.callsPerSecond)),
      ("failed_calls_per_second", rate(activity.failedCallsPerSecond)),
      ("waiting_calls", .count(activity.waitingCalls)),
      ("running_calls", .count(activity.runningCalls)),
      ("asking_calls", .count(activity.askingCalls)),
      ("round_trips_us", .array(trips)),
      ("gossip", activity.gossip.map { gossip($0, convergence) } ?? .null),
    ])
  }

  private static func gossip(_ registry: AdminGossip, _ convergence: Convergence) -> JsonValue {
    .object([
      ("agents", .count(registry.local &+ registry.federated)),
      ("agrees", .bool(registry.digest == convergence.digest)),
      ("behind", .count(convergence.behind(registry))),
      ("failing", .strings(registry.peers.map(\.name))),
    ])
  }

  // MARK: rankings

  /// Ranks the entries that the nodes report, each with its node's name.
  private func top<Entry: Sendable>(
    _ entries: (AdminActivity) -> [Entry], by score: (Entry) -> Double
  ) -> [(node: String, entry: Entry)] {
    var ranking = Ranking<(node: String, entry: Entry)>()
    for report in health.reports {
      for entry in report.activity.map(entries) ?? [] {
        ranking.offer(score(entry), (report.name, entry))
      }
    }
    return ranking.entries
  }

  private var channels: JsonValue {
    let ranked = top(\.channels) { $0.messagesPerSecond }
    return .rows(ranked) { node, channel in
      [
        ("name", .string(channel.name)), ("tenant", .string(channel.tenant)),
        ("node", .string(node)), ("messages_per_second", .rate(channel.messagesPerSecond)),
        ("bytes_per_second", .rate(channel.bytesPerSecond)),
        ("subscribers", .count(channel.subscribers)),
      ]
    }
  }

  private var slowReaders: JsonValue {
    let ranked = top(\.slowReaders) { Double($0.behind) }
    return .rows(ranked) { node, reader in
      [
        ("channel", .string(reader.channel)), ("node", .string(node)),
        ("reader", .string(reader.reader)), ("behind", .count(reader.behind)),
        ("stalled_ms", .milliseconds(reader.stalledNs)),
      ]
    }
  }

  private var queues: JsonValue {
    let reported = health.reports.flatMap { $0.activity?.queues ?? [] }
    var ranking = QueueRanking()
    for skill in reported.totalsBySkill { ranking.offer(skill) }
    return .array(ranking.entries.map(SkillDocuments.queue))
  }

  private var tenants: JsonValue {
    // While a tenant's slot moves, two nodes may report the tenant.
    var seen: Set<String> = []
    let ranked = top(\.tenants) { Double($0.messagesToday) }.map(\.entry)
    return .rows(ranked.filter { seen.insert($0.tenant).inserted }) { tenant in
      let quota = tenant.quota ?? AdminQuota()
      return [
        ("name", .string(tenant.tenant)), ("state", .string(tenant.state)),
        ("messages_today", .count(tenant.messagesToday)),
        ("bytes_today", .count(tenant.bytesToday)),
        ("messages_quota", .count(quota.messagesPerDay)),
        ("bytes_quota", .count(quota.bytesPerDay)), ("stored_bytes", .count(tenant.storedBytes)),
        ("stored_quota", .count(tenant.limits?.storedBytes ?? 0)),
      ]
    }
  }
}

extension JsonValue {
  static func rate(_ value: Double) -> Self { .number((value * 10).rounded() / 10) }
  static func milliseconds(_ nanoseconds: Int64) -> Self {
    .integer(nanoseconds / 1_000_000)
  }
  static func rows<Row>(
    _ rows: [Row], _ members: (Row) -> [(name: String, value: JsonValue)]
  ) -> Self {
    .array(rows.map { .object(members($0)) })
  }
}
