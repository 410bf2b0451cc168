import NodeCore
import Tls

/// Shows the bytes that this node sends to each region as a metric.
///
/// The metric counts TLS records. Handshakes, TCP/IP headers and acknowledgements are not counted, and are
/// about half of an idle cluster's
/// bytes. Bytes on a detour count for the peer, and again for each of the two hops.
final class RegionTraffic: Sendable {
  private struct Totals {
    /// Nodes that have left stay, so that their last bytes are counted.
    var regions: [NodeID: String] = [:]
    /// The bytes of each node that are in `byRegion`. So no series falls when a node changes its region.
    var counted: [NodeID: Int] = [:]
    var byRegion: [String: Int] = [:]
  }

  private let tls: ClusterTlsContext
  private let own: String
  private let totals = Lock(Totals())

  init(of region: String, tls: ClusterTlsContext) {
    own = region
    self.tls = tls
  }

  /// Takes the nodes' regions, and gives each region a series.
  func receive(regions: [NodeID: String], for metrics: Metrics) {
    totals.withLock { $0.regions.merge(regions) { $1 } }
    for region in Set(regions.values).sorted() {
      metrics.counter(
        "posthouse_cluster_sent_bytes_total",
        "Bytes sent to other nodes, with TLS records and without TCP/IP headers",
        ["from_region": own, "to_region": region]
      ) { [self] in Double(sent(to: region)) }
    }
  }

  private func sent(to region: String) -> Int {
    totals.withLock { totals in
      for (node, bytes) in tls.sentBytes where totals.regions[node] == region {
        let before = totals.counted.updateValue(bytes, forKey: node) ?? 0
        totals.byRegion[region, default: 0] += bytes - before
      }
      return totals.byRegion[region] ?? 0
    }
  }
}
