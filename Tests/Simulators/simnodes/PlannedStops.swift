import Base
import Ring
import TestKit

@testable import ControlPlane
@testable import NodeCore
@testable import PeerRpc

/// Episodes in which an owner hands its slots over by itself.
struct PlannedStops {
  /// A fifth of the time after which a silent owner's slots fail over.
  private static let stallLimit = Interval.milliseconds(Limits.failoverMilliseconds / 5)
  unowned let world: World

  func runOne() {
    world.awaitCalm()
    let channel = world.random.pick(world.channels)
    let owner = world.owner(of: channel.slot)
    if world.random.oneIn(4) {
      fillDisk(of: owner)
    } else if world.deployment.hasRegistry {
      SkillAgent.expectSameLife(of: owner, in: world) { stop(owner, ownerOf: channel) }
    } else {
      stop(owner, ownerOf: channel)
    }
    world.awaitCalm()
  }

  private func owned(by node: SimulatedNode) -> Int {
    let maps = world.clusterHosts.map(\.map.value)
    return maps.max { $0.revision < $1.revision }?.load(of: node.id).owned ?? 0
  }

  private func announce(_ fault: String) {
    world.hurry(for: .milliseconds(200))
    sleep(.milliseconds(5))
    world.note("fault", fault)
    world.outcome.faults += 1
  }

  /// The node owns nothing when it exits, and its channel answers in time throughout.
  private func stop(_ node: SimulatedNode, ownerOf channel: ChannelLedger) {
    let entry = world.random.pick(world.nodes.filter { $0 !== node })
    // A detour outlasts its partition by seconds, and the stop of its helper is a fault of its own.
    world.expect("no detour leads through \(node.name)") {
      world.clusterHosts.allSatisfy { !$0.roster.detoured.values.contains { $0.helper == node.id } }
    }
    announce("stop \(node.name), which hands its slots over")
    together([
      {
        node.stop()
        if owned(by: node) > 0 { world.fail("\(node.name) exits with \(owned(by: node)) slots") }
      },
      {
        repeat {
          guard Publisher(channel, in: world).publishOnce(at: entry, within: Self.stallLimit) else {
            channel.fail("no answer within \(Self.stallLimit) while \(node.name) stops")
          }
          sleep(.milliseconds(20))
        } while node.host != nil
      },
    ])
    node.start()
  }

  /// The node owns nothing as long as its disk is full.
  private func fillDisk(of node: SimulatedNode) {
    announce("fill the disk of \(node.name), which hands its slots over")
    node.setSpace(.full)
    world.expect("\(node.name) gives its slots away", within: .seconds(3)) { owned(by: node) == 0 }
    if poll(.seconds(4), every: .milliseconds(20), { owned(by: node) > 0 }) {
      world.fail("slots return to the full disk of \(node.name)")
    }
    node.setSpace(.plenty)
  }
}
