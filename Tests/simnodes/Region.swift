import Base
import TestKit
import machine

/// The places of a run with `--regions`.
enum Region: Int32, CaseIterable {
  case eu, us, ap

  /// The machine of the region's callers and workers.
  var site: Int32 { Int32(SimulatedNode.most) + 1 + rawValue }

  func roundTrip(to other: Region) -> Interval {
    switch (self, other) {
    case (.eu, .us), (.us, .eu): .milliseconds(80)
    case (.us, .ap), (.ap, .us): .milliseconds(140)
    case (.eu, .ap), (.ap, .eu): .milliseconds(200)
    default: .milliseconds(0)
    }
  }

  func nodes(in world: World) -> [SimulatedNode] { world.nodes.filter { $0.region == self } }

  func machines(in world: World) -> [Int32] { nodes(in: world).map(\.number) + [site] }

  /// Returns the region of each node. Large clusters are rare, as a run's cost grows with the pairs of nodes.
  static func drawLayout(_ random: inout SimRandom) -> [Region] {
    let sizes =
      switch random.below(32) {
      case 0: [3, 3, 3]
      case 1: [2, 2, 2]
      case 2...7: random.pick([[3, 1, 1], [1, 3, 1], [1, 1, 3]])
      case 8...11: random.pick([[2, 1, 1], [1, 1, 2]])
      default: [1, 1, 1]
      }
    return zip(allCases, sizes).flatMap { repeatElement($0, count: $1) }
  }

  /// etcd stands for a quorum over all regions: each request costs the shortest round trip between two of them.
  static func setDistances(in world: World) {
    for region in allCases {
      for machine in region.machines(in: world) {
        machine_set_distance(machine, etcdMachine, eu.roundTrip(to: us).nanoseconds)
        for other in allCases {
          for target in other.machines(in: world) {
            machine_set_distance(machine, target, region.roundTrip(to: other).nanoseconds / 2)
          }
        }
      }
    }
  }
}
