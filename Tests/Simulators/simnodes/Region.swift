import Base
import TestKit
import machine

/// The places of a run with `--regions`.
enum Region: Int32, CaseIterable {
  case eu, us, ap

  var name: String { "\(self)" }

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
