import Base
import Checks
import Ring

@testable import ControlPlane
@testable import Relay

/// Holds a green `posthouse check` against the nodes' real state: every slot must outlast the loss of any node, and of any of
/// three regions. No operator of this world lowers the intent of three replicas.
///
/// The audit neither waits nor draws, so it changes no run.
struct SurvivalAudit {
  /// These lines say nothing about a loss, and most runs have a warning in one of them.
  private static let unrelated: Set<CheckName> = [
    .backups, .auth, .restore, .backlog, .deadLetters, .failing, .clocks, .erasure, .setAside,
    .certificates, .ca, .links,
  ]

  unowned let world: World

  /// A warning that an episode has caused on purpose, such as that of an expired credential, does not count either.
  func isGreen(_ lines: [CheckLine]) -> Bool {
    lines.allSatisfy { line in
      line.grade == .ok || world.warnings[line.check] != nil
        || Self.unrelated.contains { $0.rawValue == line.check }
    }
  }

  /// The groups of nodes that may fail together. A node's region is its real place, whatever the ring says.
  var losses: [(name: String, nodes: [SimulatedNode])] {
    var all: [(name: String, nodes: [SimulatedNode])] = world.nodes.map { ($0.name, [$0]) }
    guard let regions = world.plan?.regions, regions.count >= 3 else { return all }
    for region in regions { all.append(("region \(region)", region.nodes(in: world))) }
    return all
  }

  func run() {
    let map: RingMap = world.newestMap
    let pools: [UInt16: String] = map.regions.pooledSlots(among: map.nodes)
    for slot in 0..<UInt16(map.slotCount) {
      let owner: SimulatedNode = world.owner(of: slot)
      let holders: [SimulatedNode] = [owner] + world.followers(of: slot)
      let voters: [SimulatedNode] = holders.filter { node in
        node.host?.cluster.map { node === owner || world.canVote($0, on: slot) } == true
      }
      for (name, lost) in losses {
        let survivors: Int = voters.count { voter in !lost.contains { $0 === voter } }
        if 2 * survivors > holders.count { continue }
        let home: String? = pools[slot] ?? map.regions.regionsOfSlots[slot]
        // Lanes and bound tenants end with their region. The lanes of a small region cannot fail over.
        let isExempt: Bool =
          home != nil && lost.allSatisfy { $0.region?.name == home }
          && (name.hasPrefix("region") || pools[slot] != nil && holders.count < 3)
        if isExempt { continue }
        world.fail(
          "check is green, but slot \(slot) would not outlast \(name): it is on \(holders.map(\.name)), "
            + "and \(voters.map(\.name)) can vote")
      }
    }
    world.outcome.audits += 1
  }
}
