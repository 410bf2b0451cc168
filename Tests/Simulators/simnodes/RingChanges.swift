import Base
import Ring
import TestKit

@testable import ControlPlane
@testable import Relay
@testable import ReplicationHost

/// Episodes in which an operator drains a node, and takes the drain back, on a bad day.
struct RingChanges {
  let episodes: Episodes
  unowned let world: World

  /// An owner falls silent while a drained node returns. Some of its slots have a quorum then, and others have none.
  func silenceOwner() {
    world.awaitCalm()
    let owner = world.owner(of: world.random.pick(world.channels).slot)
    let drained = world.random.pick(world.nodes.filter { $0 !== owner })
    episodes.stage(drained, as: "draining", insists: true)
    world.expect("\(drained.name) is drained") { world.newestMap.load(of: drained.id).owned == 0 }
    sleep(episodes.duration(upTo: 1_000))
    episodes.stage(drained, as: "serving")
    poll(.milliseconds(1_500), every: .milliseconds(1)) {
      owner.host?.cluster?.moves?.sources.isEmpty == false
    }
    sleep(episodes.duration(upTo: world.random.pick([1, 1, 500])))
    let kind = world.random.pick([Episodes.Kind.cutOut, .cutIn, .isolate, .pause, .pause, .pause])
    world.note("fault", "\(kind) \(owner.name) while \(drained.name) returns")
    world.outcome.faults += 1
    for channel in world.channels where world.owner(of: channel.slot) === owner {
      for _ in 0..<4 {
        spawn { _ = Publisher(channel, in: world).publishOnce(at: owner, within: .seconds(10)) }
      }
    }
    episodes.strike(kind, owner, for: .milliseconds(Int64(world.random.within(2_000...5_000))))
    world.awaitCalm()
  }

  /// One node is down. It holds up no slot that moves between two others.
  func drainBesideDownNode() {
    world.awaitCalm()
    let nodes = world.nodes.shuffled(using: &world.random)
    let down = nodes[0]
    let drained = nodes[1]
    episodes.announce("kill \(down.name), and drain \(drained.name)")
    down.kill()
    sleep(episodes.duration(upTo: world.random.pick([100, 3_000])))
    episodes.stage(drained, as: "draining", insists: true)
    sleep(.seconds(1))
    world.expect("slots move between the nodes that are up", within: .seconds(20)) {
      let map = world.newestMap
      return map.movingSlots.allSatisfy {
        [map.owner(of: $0), map.move(of: $0)?.target.owner].contains(down.id)
      }
    }
    down.start()
    episodes.stage(drained, as: "serving")
    world.awaitCalm()
  }

  /// A node is drained because its disk is in trouble, for longer than it may hold a publish.
  func drainSickNode() {
    world.awaitCalm()
    let channel = world.random.pick(Array(world.channels.suffix(2)))
    let node = world.owner(of: channel.slot)
    let kind = world.random.pick([Episodes.Kind.fillDisk, .fillDisk, .failWrites, .hangDisk])
    // Replicas fill their disks at the same rate, so often no other node has space either.
    let others =
      kind == .fillDisk && world.random.oneIn(3) ? world.nodes.filter { $0 !== node } : []
    for other in others { other.setSpace(.short) }
    if !others.isEmpty { sleep(.milliseconds(1_100)) }
    episodes.announce("\(kind) \(node.name), which is then drained")
    let drain = { [self] in
      sleep(episodes.duration(upTo: 3_000))
      episodes.stage(node, as: "draining")
    }
    let streams = world.nodes.map { entry in
      { SkytaleAgent(channel, in: world).publish(at: entry, for: .seconds(13)) }
    }
    together([{ episodes.strike(kind, node, for: .seconds(13)) }, drain] + streams)
    for other in others { other.setSpace(.plenty) }
    episodes.stage(node, as: "serving")
    episodes.undoLateDrains()
    world.awaitCalm()
  }
}
