internal import AdminMessages
internal import Checks
internal import Json

/// Sums the nodes' figures up by region, for the overview. A cluster of one region has no rows.
struct RegionRows {
  private let health: Health

  init(_ health: Health) { self.health = health }

  var json: JsonValue {
    let losses = health.regionLosses
    let ids = losses.map { Set(nodes(in: $0.region).map(\.nodeID)) }
    let voters = (health.members?.metadata?.members ?? []).filter { $0.state != "learner" }
    return .rows(losses) { loss in
      let region = loss.region
      let nodes = nodes(in: region)
      let reports = health.reports.filter { region.nodes.contains($0.name) }
      return [
        ("name", .string(region.name)), ("nodes", .count(nodes.count)),
        ("nodes_up", .count(nodes.count { ["self", "alive"].contains($0.member) })),
        ("slots", .count(nodes.reduce(0) { $0 + Int($1.owned) })),
        ("votes", .count(voters.count { region.nodes.contains($0.node) })),
        ("loss_stops", .string(loss.stopped)),
        ("loss_stops_others", .bool(loss.stopsMetadata || region.slotsWithoutQuorum > 0)),
        ("round_trips_us", .array(ids.map { Self.roundTrip(from: reports, to: $0) })),
        ("sent_bytes_per_second", .array(ids.map { Self.sent(by: reports, to: $0) })),
      ]
    }
  }

  private func nodes(in region: AdminRingRegion) -> [AdminClusterNode] {
    (health.members?.nodes ?? []).filter { !$0.forgotten && region.nodes.contains($0.name) }
  }

  /// The median over the links that are up; null without a measured one.
  private static func roundTrip(from reports: [AdminNodeReport], to ids: Set<String>) -> JsonValue {
    let peers = reports.flatMap(\.peers).filter { $0.linked && ids.contains($0.nodeID) }
    let trips = peers.map(\.rttMedianNs).filter { $0 > 0 }.sorted()
    return trips.isEmpty ? .null : .integer(trips[trips.count / 2] / 1_000)
  }

  /// null: no node reports a rate.
  private static func sent(by reports: [AdminNodeReport], to ids: Set<String>) -> JsonValue {
    let rates = reports.flatMap { $0.activity?.sent ?? [] }.filter { ids.contains($0.nodeID) }
    return rates.isEmpty ? .null : .rate(rates.reduce(0) { $0 + $1.bytesPerSecond })
  }
}
