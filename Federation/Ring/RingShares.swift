internal import Base

/// How many slots, and how many copies, each node should have. Nodes are given and answered by index.
struct RingShares {
  /// The weights of the nodes that take slots.
  var weights: [Int]
  var domains: FailureDomains
  var slots: Int
  /// Copies wanted, and copies there can be: no more than nodes.
  var wanted: Int
  var replicaCount: Int

  init(nodes: [RingNode], slots: Int, replicas: Int, spansRegions: Bool = false) {
    weights = nodes.map(\.weight)
    self.slots = slots
    wanted = replicas
    replicaCount = min(replicas, nodes.count)
    domains = FailureDomains(nodes: nodes, replicaCount: replicaCount, spansRegions: spansRegions)
  }

  var weightSum: Int { weights.reduce(0, +) }

  /// The weighted share of `n` copies, exactly: `whole + rest / weightSum`.
  func share(of n: Int, _ node: Int) -> (whole: Int, rest: Int) {
    let product = n * weights[node]
    return (product / weightSum, product % weightSum)
  }

  /// Whether a node with `held` of `n` copies is off its weighted share by more than one and more than 2 %.
  func isOff(_ held: Int, of n: Int, _ node: Int) -> Bool {
    let fair = n * weights[node]
    let has = held * weightSum
    return abs(has - fair) > max(weightSum, fair / 50)
  }

  /// Slots to own: the weighted share, rounded up or down. Rounded up first where a node has so many already, then
  /// where more would be cut off; so nothing moves for the sake of rounding.
  func ownerTargets(now: [Int]) -> [Int] {
    let shares = weights.indices.map { share(of: slots, $0) }
    var targets = shares.map(\.whole)
    let left = slots - targets.reduce(0, +)
    let order = weights.indices.filter { shares[$0].rest > 0 }.sorted { a, b in
      let hasA = now[a] > targets[a]
      let hasB = now[b] > targets[b]
      return hasA != hasB ? hasA : (shares[a].rest, b) > (shares[b].rest, a)
    }
    for node in order.prefix(left) { targets[node] += 1 }
    return targets
  }

  /// Copies to hold, owned ones counted: the weighted share as far as a node (each slot once), its zone and its region can hold
  /// so many; the rest goes to the others by weight.
  func replicaTargets(now: [Int], owned: [Int]) -> [Int] {
    let (ideal, fullZones, fullRegions) = idealReplicas()
    var targets = ideal.map { Int($0) }
    // Rounding keeps the sum of each full zone, of each full region, and of the rest.
    let groups = Dictionary(grouping: weights.indices) { node in
      let zone = domains.zoneOfNode[node]
      let region = domains.regionOfZone[zone]
      return fullZones[zone] ? [region, zone] : fullRegions[region] ? [region] : []
    }.values
    for group in groups {
      let sum = Int(group.reduce(0.0) { $0 + ideal[$1] }.rounded())
      var left = sum - group.reduce(0) { $0 + targets[$1] }
      func rest(_ n: Int) -> Double { ideal[n] - Double(targets[n]) }
      let order = group.filter { targets[$0] < slots }.sorted { a, b in
        let needA = owned[a] > targets[a]
        let needB = owned[b] > targets[b]
        if needA != needB { return needA }
        let hasA = now[a] > targets[a]
        let hasB = now[b] > targets[b]
        if hasA != hasB, abs(rest(a) - rest(b)) < 1 { return hasA }
        return (rest(a), b) > (rest(b), a)
      }
      for node in order where left > 0 {
        targets[node] += 1
        left -= 1
      }
    }
    return targets.indices.map { max(targets[$0], owned[$0]) }
  }

  /// Copies of each node as real numbers, and the zones and regions that are full. Water-filling: one level rises for all nodes,
  /// and stops for a zone or region once that is full.
  func idealReplicas() -> (replicaCount: [Double], fullZones: [Bool], fullRegions: [Bool]) {
    let zones = domains.zoneNames.indices
    let regions = domains.regionNames.indices
    let members = zones.map { zone in weights.indices.filter { domains.zoneOfNode[$0] == zone } }
    let zoneCapacity = zones.map { Double(min(domains.zoneLimits[$0], members[$0].count) * slots) }
    let regionCapacity = domains.regionLimits.map { Double($0 * slots) }
    func held(_ level: Double, node: Int) -> Double {
      min(Double(slots), level * Double(weights[node]))
    }
    func held(_ level: Double, zone: Int) -> Double {
      min(zoneCapacity[zone], members[zone].reduce(0.0) { $0 + held(level, node: $1) })
    }
    func held(_ level: Double, region: Int) -> Double {
      var sum = 0.0
      for zone in zones where domains.regionOfZone[zone] == region {
        sum += held(level, zone: zone)
      }
      return min(regionCapacity[region], sum)
    }
    let top = Double(slots) + 1
    let level = bisect(top) { level in
      regions.reduce(0.0) { $0 + held(level, region: $1) } >= Double(replicaCount * slots)
    }
    let fullRegions = regions.map { held(level, region: $0) >= regionCapacity[$0] }
    let regionLevels = regions.map { region in
      fullRegions[region]
        ? bisect(top) { held($0, region: region) >= regionCapacity[region] } : level
    }
    var levels = domains.regionOfZone.map { regionLevels[$0] }
    let fullZones = zones.map { held(levels[$0], zone: $0) >= zoneCapacity[$0] - 1e-6 }
    for zone in zones where fullZones[zone] {
      levels[zone] = bisect(top) { held($0, zone: zone) >= zoneCapacity[zone] - 1e-6 }
    }
    let ideal = weights.indices.map { held(levels[domains.zoneOfNode[$0]], node: $0) }
    return (ideal.map { abs($0 - $0.rounded()) < 1e-6 ? $0.rounded() : $0 }, fullZones, fullRegions)
  }

  /// The least level in `0...top` at which `enough` holds; it holds at `top`.
  private func bisect(_ top: Double, _ enough: (Double) -> Bool) -> Double {
    var low = 0.0
    var high = top
    for _ in 0..<100 {
      let middle = (low + high) / 2
      if enough(middle) { high = middle } else { low = middle }
    }
    return high
  }
}

/// Rendezvous hashing: every (slot, node) has a number that nobody chooses; the larger wins a tie. The preference of a slot
/// does not depend on which other nodes there are.
func rendezvous(slot: Int, node: UInt64) -> UInt64 {
  splitMix(node ^ (UInt64(slot) &+ 1) &* 0x9e37_79b9_7f4a_7c15)
}
