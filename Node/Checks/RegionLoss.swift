public import AdminMessages
internal import Base

/// What the loss of one region would stop, as `check` and `ring plan` say it.
public struct RegionLoss: Sendable {
  public let region: AdminRingRegion
  /// The region has the embedded store, or so many of etcd's votes that the others are no majority.
  public let stopsMetadata: Bool
  private let isEmbedded: Bool
  /// The unbound names that share a slot with the region's pool or its bound tenants; nil: they were not counted.
  let pooled: AdminPooledNames?

  public init(
    _ region: AdminRingRegion, members: AdminListNodesResponse?, reports: [AdminNodeReport] = []
  ) {
    self.region = region
    isEmbedded = members?.metadata?.store ?? "embedded" == "embedded"
    let hosts = (members?.nodes ?? []).filter(\.hostsMetadata).map(\.name)
    let voters = (members?.metadata?.members ?? []).filter { $0.state != "learner" }.map(\.node)
    let needed = isEmbedded ? hosts : voters
    stopsMetadata =
      !needed.isEmpty && 2 * needed.count(where: region.nodes.contains) >= needed.count
    let counts = reports.filter { region.nodes.contains($0.name) }.compactMap(\.pooled)
    let sum = AdminPooledNames(
      channels: counts.reduce(0) { $0 &+ $1.channels },
      tenants: counts.reduce(0) { $0 &+ $1.tenants },
      examples: counts.flatMap(\.examples).sorted())
    pooled = counts.isEmpty ? nil : sum
  }

  /// The things that would stop, such as `1365 slots, the bound tenant acme and its lanes`.
  public var stopped: String {
    var parts: [String] = []
    if region.slotsWithoutQuorum > 0 { parts.append(Self.count(region.slotsWithoutQuorum, "slot")) }
    if stopsMetadata {
      parts.append((isEmbedded ? "the metadata" : "etcd's quorum") + " (so no slot fails over)")
    }
    if let first = region.tenants.first {
      let count = region.tenants.count
      parts.append(count == 1 ? "the bound tenant \(first)" : "\(count) bound tenants")
    }
    if region.hasLanes { parts.append("its lanes") }
    parts += otherNames
    guard let last = parts.popLast() else { return "nothing" }
    return parts.isEmpty ? last : "\(Readable.list(parts)) and \(last)"
  }

  /// Whether version 0.3.0 made the region's pool, so that other names hash into it.
  var hasSharedPool: Bool { region.poolSlots.contains { $0 < SlotSpace.hashSlotCount } }

  /// The names in `pooled`; nil: there are none.
  var namesAtRisk: String? {
    guard let pooled, !pooled.examples.isEmpty else { return nil }
    let unlisted: Int = Int(pooled.tenants) + Int(pooled.channels) - pooled.examples.count
    let names: [String] = pooled.examples.map(Readable.name(stored:))
    return Readable.list(names) + (unlisted > 0 ? " and \(unlisted) more" : "")
  }

  private var otherNames: [String] {
    guard let pooled else {
      guard hasSharedPool else { return [] }
      return ["other names in its pool of \(Self.count(UInt32(region.poolSlots.count), "slot"))"]
    }
    return [(pooled.tenants, "tenant"), (pooled.channels, "channel or skill name")]
      .filter { $0.0 > 0 }.map {
        "\(Self.count($0, $1)) in its \(hasSharedPool ? "pool" : "bound slots")"
      }
  }

  private static func count(_ number: UInt32, _ noun: String) -> String {
    "\(number) \(noun)\(number == 1 ? "" : "s")"
  }

  /// The caveat for a cluster with exactly two regions.
  public static let twoRegions =
    "two regions cannot survive the loss of either: that requires three"
}

extension Health {
  /// One for each region, ascending. Empty in a cluster of one region.
  public var regionLosses: [RegionLoss] {
    ring.regions.map { RegionLoss($0, members: members, reports: reports) }
  }
}
