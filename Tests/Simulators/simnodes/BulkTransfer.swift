import Base
import CallSim
import TestKit

/// An episode in which a second tenant sends megabytes across slow links. No node is at fault, so no slot may fail over, and the
/// first tenant's small writes must pass.
///
/// No handler may restart. The first tenant's publishes and calls take at most 5 s, and all but 1 % at most 3 s. `posthouse
/// check` must warn of the link.
struct BulkTransfer {
  private enum Kind {
    /// A call with a key, whose request is replicated across the regions.
    case job
    /// A call in a lane, whose worker is in another region.
    case call
    case messages
  }

  /// Only one small write in a hundred, rounded up, may exceed the first limit, and none the second.
  private static let usualLimit: Interval = .seconds(3)
  private static let hardLimit: Interval = .seconds(5)
  let regions: [Region]
  let episodes: Episodes
  unowned let world: World

  func run() {
    var times: [Interval] = []
    var isOver: Bool = false
    func record(_ write: String, _ time: Interval) {
      world.note("world", "\(write) takes \(time)")
      if time > Self.hardLimit { world.fail("\(write) takes \(time) beside a large transfer") }
      times.append(time)
    }
    var transferTime: Interval = .seconds(0)
    let transfer: () -> Void = {
      transferTime = send(world.random.pick([.job, .job, .call, .messages, .messages]))
      isOver = true
    }
    let publish: () -> Void = {
      let publishers: [Publisher] = world.channels.map { Publisher($0, in: world) }
      while !isOver {
        let began: Instant = elapsed
        let entry: SimulatedNode = world.random.pick(world.nodes)
        world.random.pick(publishers).insist(at: entry)
        record("a publish at \(entry.name)", elapsed - began)
        world.rest(upTo: 300)
      }
    }
    spawn {
      while world.outcome.failovers == 0 { sleep(.milliseconds(100)) }
      world.fail("a slow link makes a healthy node's slots fail over")
    }
    let calls = RegionCalls(regions: regions, includesKeyed: true, world: world)
    calls.run(during: { together([transfer, publish]) }) { call, region, time in
      world.calls.expectUndisturbed(call, by: "a large transfer")
      if call.work == .seconds(0) { record("\(call) from \(region)", time) }
    }
    let slow: Int = times.count { $0 > Self.usualLimit }
    if slow > (times.count + 99) / 100 {
      world.fail("\(slow) of \(times.count) small writes take over \(Self.usualLimit)")
    }
    // A node rates a link only after data has waited for it for three seconds, and TCP needs a moment to fill the link.
    ClusterCheck(in: world).expectSlowLink(mayBeBurst: transferTime < .seconds(5))
  }

  /// Returns the time that the transfer has taken.
  private func send(_ kind: Kind) -> Interval {
    let tenant = SecondTenant(in: world)
    let began: Instant = elapsed
    if kind == .messages {
      // Half of the time, the messages share the slot of the first tenant's queue.
      let slot: UInt16 =
        world.random.oneIn(2) ? world.calls.slot : world.random.pick(world.channels).slot
      episodes.announce("large messages")
      tenant.publish(2_700_000, inMessages: world.random.pick([3, 6, 24]), in: slot)
    } else {
      call(as: tenant, isKeyed: kind == .job)
    }
    world.note("world", "the large transfer has ended")
    return elapsed - began
  }

  private func call(as tenant: SecondTenant, isKeyed: Bool) {
    let source: Region = world.random.pick(regions)
    let target: Region = world.random.pick(regions.filter { isKeyed || $0 != source })
    var choices = CallChoices(isKeyed: isKeyed)
    // A streamed result echoes the request.
    choices.streams = world.random.oneIn(4)
    choices.pieces = choices.streams ? 3 : world.random.pick([4, 4, 6])
    choices.pieceBytes = 900_000...1_000_000
    let slot: UInt16 = UInt16(world.random.below(Int(World.hashSlotCount)))
    episodes.announce("a large call in slot \(slot) from \(source) to \(target), keyed: \(isKeyed)")
    tenant.call(choices, in: slot, from: source, to: target)
  }
}
