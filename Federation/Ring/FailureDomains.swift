/// How many replicas of one slot each region and each zone may hold: as few as the nodes allow, regions first.
///
/// Zones nest in regions, so the limits form a laminar matroid: any replicas within them can be completed to a full set.
///
/// With two regions, every slot has a replica in both. With more, a region holds one replica of three, or at most two of five,
/// if the other regions have enough nodes. So with three regions and three replicas, a region's only node holds every slot.
/// Nodes without a region count as one more region.
struct FailureDomains {
  /// The index of each node's zone, and of each zone's region.
  let zoneOfNode: [Int]
  let regionOfZone: [Int]
  let zoneNames: [String]
  /// One empty name if regions play no part.
  let regionNames: [String]
  /// Replicas of one slot at most, by zone and by region.
  let zoneLimits: [Int]
  let regionLimits: [Int]

  /// `replicaCount` is at most the number of nodes. `spansRegions` has an effect with two named regions or more.
  init(nodes: [RingNode], replicaCount: Int, spansRegions: Bool) {
    let places = Set(nodes.map(\.place)).sorted()
    let spans = spansRegions && !nodes.pooledRegions.isEmpty
    let names = spans ? Set(nodes.map(\.region)).sorted() : [""]
    let members = names.map { name in nodes.filter { !spans || $0.region == name } }
    let ofRegions = spans ? Self.limits(of: members, replicaCount: replicaCount) : [replicaCount]
    let zoneSizes = members.map { Dictionary(grouping: $0, by: \.place).values.map(\.count) }
    func capacity(_ region: Int, perZone: Int) -> Int {
      min(ofRegions[region], zoneSizes[region].reduce(0) { $0 + min($1, perZone) })
    }
    let perZone = Self.least { limit in
      names.indices.reduce(0) { $0 + capacity($1, perZone: limit) } >= replicaCount
    }
    zoneOfNode = nodes.map { places.firstIndex(of: $0.place)! }
    regionOfZone = places.map { spans ? names.firstIndex(of: $0.region)! : 0 }
    zoneNames = places.map(\.text)
    regionNames = names
    regionLimits = ofRegions
    // A region with few zones does not loosen the limit of the other regions' zones.
    zoneLimits = regionOfZone.map { region in
      Self.least { capacity(region, perZone: $0) == capacity(region, perZone: perZone) }
    }
  }

  var spansRegions: Bool { regionNames.count > 1 }

  func region(of node: Int) -> Int { regionOfZone[zoneOfNode[node]] }

  private static func limits(of regions: [[RingNode]], replicaCount: Int) -> [Int] {
    let limit = least { limit in regions.reduce(0) { $0 + min($1.count, limit) } >= replicaCount }
    guard regions.count > 2, limit > 1, 2 * limit >= replicaCount else {
      return regions.map { _ in limit }
    }
    // Two regions could hold all replicas, as with four. Only the heaviest region may then reach the limit.
    let weights = regions.map { $0.count < limit ? 0 : $0.reduce(0) { $0 + $1.weight } }
    let heaviest = weights.indices.max { weights[$0] < weights[$1] }
    return regions.indices.map { $0 == heaviest ? limit : limit - 1 }
  }

  private static func least(_ isEnough: (Int) -> Bool) -> Int {
    var limit = 1
    while !isEnough(limit) { limit += 1 }
    return limit
  }
}
