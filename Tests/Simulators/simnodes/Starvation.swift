import Base
import CallSim
import TestKit
import machine

/// An episode in which slow nodes get almost no processor time, and may lose their connections. They must then recover on their
/// slow processors: the retries that have piled up must not keep them overloaded.
///
/// The nodes get 0.1 to 0.4 % of a core for up to 25 s, and must serve all channels and calls within 30 s afterwards.
struct Starvation {
  private static let recoveryLimit: Interval = .seconds(30)
  let plan: RegionPlan
  let episodes: Episodes
  unowned let world: World

  func run() {
    starve()
    let began: Instant = elapsed
    let publishers: [() -> Void] = world.channels.map { channel in
      {
        Publisher(channel, in: world).insist(
          at: world.random.pick(world.nodes), within: Self.recoveryLimit)
      }
    }
    together(publishers + plan.regions.map { region in { expectResults(in: region) } })
    let wait: Interval = elapsed - began
    world.note("world", "the starved cluster works after \(wait)")
    if wait > Self.recoveryLimit { world.fail("a starved cluster works only after \(wait)") }
  }

  private func starve() {
    let share: Int32 = world.random.pick([1, 2, 4])
    let time: Interval = .milliseconds(Int64(world.random.within(5_000...25_000)))
    let spared: Region? = world.random.oneIn(3) ? world.random.pick(plan.regions) : nil
    let nodes: [SimulatedNode] = world.nodes.filter { $0.region != spared }
    episodes.announce("\(nodes.map(\.name)) get \(share)/1000 of a core for \(time)")
    world.calls.allowLapses()
    for node in nodes {
      machine_set_processor(node.number, share)
      for other in world.nodes where other !== node && world.random.oneIn(2) {
        machine_reset_connections(node.number, other.number)
      }
    }
    sleep(time)
    for node in nodes { machine_set_processor(node.number, plan.processor) }
  }

  private func expectResults(in region: Region) {
    for isKeyed in [true, false] {
      world.expect("a call from \(region) succeeds after starvation", within: Self.recoveryLimit) {
        world.calls.call(from: region, isKeyed: isKeyed).hasResult
      }
    }
  }
}
