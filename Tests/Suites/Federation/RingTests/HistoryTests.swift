import Base
import FoundationEssentials
import Seeded
import Testing

@testable import Ring

/// 1,000 in `make proof`, fewer in the suite.
private let histories =
  ProcessInfo.processInfo.environment["POSTHOUSE_TEST_HISTORIES"].flatMap { Int($0) } ?? 12

/// With other tests, this suite proves the following. The ring stays balanced and moves as few slots as possible; a moving
/// slot has exactly one owner.
@Suite("Random histories of the ring", .timeLimit(.minutes(60)))
struct HistoryTests {
  @Test("Joins, leaves and weights keep the ring even and whole, and move as little as can be")
  func lives() {
    var sums = History.Sums()
    for seed in 0..<UInt64(histories) {
      var history = History(seed: seed)
      history.run(steps: 6)
      #expect(history.troubles == [], "seed \(seed)")
      sums.add(history.sums)
    }
    // Owners: exactly the minimum. Copies: near a bound that zones often keep out of reach.
    #expect(sums.moved == sums.leastMoved, "\(sums)")
    #expect(sums.copied * 100 <= sums.leastCopied * 103, "\(sums)")
    if histories > 100 { print("ring: \(sums)") }
  }
}

/// A ring's life under a seed, checked after every step.
struct History {
  struct Sums: CustomStringConvertible {
    var plans = 0
    var moved = 0
    var leastMoved = 0
    var copied = 0
    var leastCopied = 0
    var uneven = 0
    mutating func add(_ o: Sums) {
      plans += o.plans
      moved += o.moved
      leastMoved += o.leastMoved
      copied += o.copied
      leastCopied += o.leastCopied
      uneven += o.uneven
    }
    var description: String {
      "\(plans) plans, moved \(moved) of at least \(leastMoved), copied \(copied) of at least \(leastCopied), "
        + "\(uneven) with uneven copies"
    }
  }

  var random: SimRandom
  var ledger: RingLedger
  var troubles: [String] = []
  var sums = Sums()
  private var serial: UInt64 = 0
  private let zones: Int

  init(seed: UInt64) {
    random = SimRandom(seed: seed)
    zones = random.within(1...8)
    ledger = RingLedger(current: RingMap(replicas: [1, 2, 3, 3, 3, 5][random.below(6)]))
  }

  mutating func run(steps: Int) {
    var nodes: [RingNode] = []
    let first = random.within(3...40)
    for _ in 0..<first { nodes.append(newNode()) }
    apply(nodes)
    for _ in 0..<steps where troubles.isEmpty {
      nodes = ledger.current.nodes.filter { $0.state == .serving }
      for _ in 0..<random.within(1...2) { change(&nodes) }
      apply(nodes)
    }
  }

  private mutating func newNode() -> RingNode {
    serial += 1
    return RingNode(
      id: NodeID(random.next() | 1), name: "n\(serial)",
      weight: random.below(3) == 0 ? random.within(20...400) : 100,
      zone: "z\(random.below(zones))", region: "r")
  }

  private mutating func change(_ nodes: inout [RingNode]) {
    switch random.below(3) {
    case 0 where nodes.count < 40: nodes.append(newNode())
    case 1 where nodes.count > 3: nodes.remove(at: random.below(nodes.count))
    default: nodes[random.below(nodes.count)].weight = random.within(20...400)
    }
  }

  /// A node that is left out drains when it lives, or is gone.
  private mutating func apply(_ nodes: [RingNode]) {
    var wanted = nodes
    let dies = random.below(4) == 0
    for var node in ledger.current.nodes where !nodes.contains(where: { $0.id == node.id }) {
      if ledger.current.load(of: node.id).replicaCount == 0 { continue }
      node.state = dies ? .gone : .draining
      wanted.append(node)
    }
    do {
      try ledger.stage(wanted)
      let before = ledger.current
      let plan = try ledger.apply(version: before.version, allowingLoss: true)
      check(plan, before)
    } catch {
      troubles.append("\(error)")
    }
    // Mostly the moves end; sometimes the next change finds some on their way.
    for slot in ledger.current.movingSlots where random.below(8) != 0 || random.below(2) == 0 {
      let attempt = ledger.current.move(of: slot)!.attempt
      if let next = try? ledger.current.finishing(slot, attempt: attempt) { ledger.receive(next) }
    }
  }

  private mutating func check(_ plan: RingPlan, _ before: RingMap) {
    let takers = plan.nodes.filter(\.acceptsSlots)
    let weights = takers.reduce(0) { $0 + $1.weight }
    sums.plans += 1
    checkWhole(plan, Set(takers.map(\.id)), takers)
    var base: [NodeID: Int] = [:]
    var now: [NodeID: Int] = [:]
    var replicaCount: [NodeID: Int] = [:]
    for slot in plan.placements.indices {
      let held = before.intended(UInt16(slot)).owner
      base[takers.contains { $0.id == held } ? held : before.owner(of: UInt16(slot)), default: 0] +=
        1
      now[plan.placements[slot].owner, default: 0] += 1
      for node in [plan.placements[slot].owner] + plan.placements[slot].followers {
        replicaCount[node, default: 0] += 1
      }
    }
    // Owners: within one slot of the share, always. The least movement: what all could keep of what they have.
    var kept = 0
    var extra = before.slotCount
    var wouldRoundUp = 0
    for node in takers {
      let share = Double(before.slotCount * node.weight) / Double(weights)
      if abs(Double(now[node.id] ?? 0) - share) >= 1 {
        troubles.append("\(node.name) owns \(now[node.id] ?? 0) of \(share)")
      }
      let whole = before.slotCount * node.weight / weights
      extra -= whole
      kept += min(base[node.id] ?? 0, whole)
      if (base[node.id] ?? 0) > whole, Double(whole) < share { wouldRoundUp += 1 }
    }
    kept += min(extra, wouldRoundUp)
    checkCopies(plan, takers, replicaCount, weights)
    let stayed = plan.placements.indices.count { slot in
      let held = before.intended(UInt16(slot)).owner
      let from = takers.contains { $0.id == held } ? held : before.owner(of: UInt16(slot))
      return plan.placements[slot].owner == from
    }
    sums.leastMoved += before.slotCount - kept
    sums.moved += before.slotCount - stayed
    if before.version > 0 { countCopies(plan, before, replicaCount) }
  }

  /// Copies are off by more than one and 2 % only where the plan says so, and why.
  private mutating func checkCopies(
    _ plan: RingPlan, _ takers: [RingNode], _ replicaCount: [NodeID: Int], _ weights: Int
  ) {
    let all = min(plan.replicas, takers.count) * plan.base.slotCount
    let off = takers.count { node in
      let share = Double(all * node.weight) / Double(weights)
      return abs(Double(replicaCount[node.id] ?? 0) - share) > max(1, share / 50) + 0.001
    }
    if off > 0 { sums.uneven += 1 }
    var said = 0
    var why = false
    for note in plan.notes {
      switch note {
      case .uneven(let nodes, _, _, _): said += nodes
      case .nodeFull:
        said += 1
        why = true
      case .zoneFull, .fewZones: why = true
      default: break
      }
    }
    if said < off || said > 0 && !why { troubles.append("\(off) are off, said: \(plan.notes)") }
  }

  private mutating func checkWhole(_ plan: RingPlan, _ takers: Set<NodeID>, _ nodes: [RingNode]) {
    let zones = Dictionary(uniqueKeysWithValues: nodes.map { ($0.id, $0.zone) })
    let shares = RingShares(nodes: nodes, slots: plan.base.slotCount, replicas: plan.replicas)
    for (slot, placement) in plan.placements.enumerated() {
      let all = [placement.owner] + placement.followers
      if !all.allSatisfy(takers.contains) || Set(all).count != all.count {
        troubles.append("slot \(slot): \(placement)")
      }
      if all.count != min(plan.replicas, takers.count) {
        troubles.append("slot \(slot) has \(all.count) copies")
      }
      var perZone: [String: Int] = [:]
      for node in all { perZone[zones[node] ?? "", default: 0] += 1 }
      if (perZone.values.max() ?? 0) > shares.domains.zoneLimits[0] {
        troubles.append("slot \(slot): \(perZone) in a zone")
      }
    }
    for slot in 0..<ledger.current.slotCount where ledger.current.owner(of: UInt16(slot)) == .none {
      troubles.append("slot \(slot) has no owner")
    }
  }

  private mutating func countCopies(
    _ plan: RingPlan, _ before: RingMap, _ replicaCount: [NodeID: Int]
  ) {
    var had: [NodeID: Int] = [:]
    for slot in plan.placements.indices {
      let intended = before.intended(UInt16(slot))
      let holders = Set([intended.owner, before.owner(of: UInt16(slot))] + intended.followers)
      for node in holders { had[node, default: 0] += 1 }
      let now = [plan.placements[slot].owner] + plan.placements[slot].followers
      sums.copied += now.count { !holders.contains($0) }
    }
    for (node, count) in replicaCount { sums.leastCopied += max(0, count - (had[node] ?? 0)) }
  }
}
