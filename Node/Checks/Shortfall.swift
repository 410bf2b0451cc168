public import AdminMessages

/// The ways in which a ring's nodes provide less redundancy than operators intend. `check` judges the present nodes by it, and
/// commands judge the nodes that their change would leave.
public struct Shortfall: Sendable {
  private let intendedReplicas: Int
  private let nodes: [AdminRingNode]
  /// The number of nodes that accept slots. No slot outside a binding has more replicas.
  let takerCount: Int
  /// The intended regions in which no node accepts slots, ascending.
  let emptyRegions: [String]
  /// The nodes that accept slots and have no region. A plan takes them for a further region, wherever they really are.
  let nodesWithoutRegion: [String]

  public init(of nodes: [AdminRingNode], below intent: AdminRingIntent) {
    let takers: [AdminRingNode] = nodes.filter {
      $0.weight > 0 && ["serving", "joining"].contains($0.state)
    }
    self.nodes = nodes
    intendedReplicas = Int(intent.replicas)
    takerCount = takers.count
    // A single region protects against no loss.
    let regions: [String] = intent.regions.count > 1 ? intent.regions : []
    emptyRegions = regions.filter { region in !takers.contains { $0.region == region } }
    nodesWithoutRegion = regions.isEmpty ? [] : takers.filter(\.region.isEmpty).map(\.name)
  }

  private var missingReplicas: Int { max(0, intendedReplicas - takerCount) }

  /// Whether something is missing here that is not missing in `other`.
  public func exceeds(_ other: Shortfall) -> Bool {
    missingReplicas > other.missingReplicas
      || !Set(emptyRegions).isSubset(of: other.emptyRegions)
      || !Set(nodesWithoutRegion).isSubset(of: other.nodesWithoutRegion)
  }

  /// All that is missing; nil: nothing.
  public var text: String? {
    let parts: [String] =
      [replicaText, regionText].compactMap(\.self)
      + nodesWithoutRegion.map { "\($0) has no region" }
    return parts.isEmpty ? nil : parts.joined(separator: "; ")
  }

  var replicaText: String? {
    missingReplicas == 0
      ? nil : "the ring has nodes for \(takerCount) of \(intendedReplicas) intended replicas"
  }

  var regionText: String? {
    if emptyRegions.isEmpty { return nil }
    let noun: String = emptyRegions.count == 1 ? "region" : "regions"
    return "no node accepts slots in the intended \(noun) \(Readable.list(emptyRegions))"
  }

  /// Returns the way back to the intent, and the way to lower it. `regions`: where nodes are missing; empty: anywhere.
  func advice(in regions: [String] = []) -> String {
    let drained: [AdminRingNode] = nodes.filter { $0.state == "draining" }
    let returning: AdminRingNode? = drained.first { regions.isEmpty || regions.contains($0.region) }
    let staying: [String] = nodes.filter { $0.state == "serving" }.map(\.name)
    let repair: String =
      returning.map { "posthouse node join \($0.name)" }
      ?? (regions.isEmpty ? "add a node" : "add a node in \(Readable.list(regions))")
    return "\(repair); or, to keep the smaller cluster: posthouse cluster resize "
      + staying.joined(separator: ",") + (drained.isEmpty ? "" : " --forget")
  }
}

extension AdminRing {
  /// The cluster's intent. A node of 0.4.0 knows none, and is taken to intend the ring's replicas once it has a second node.
  public var intended: AdminRingIntent {
    intent ?? AdminRingIntent(replicas: nodes.count { $0.state != "gone" } > 1 ? replicas : 1)
  }

  public var shortfall: Shortfall { Shortfall(of: nodes, below: intended) }
}
