import Base
import CallSim
import Digest
import TestKit

/// An episode in which a second tenant sends megabytes across slow links. No node is at fault, so no slot may fail over, and the
/// first tenant's small writes must pass.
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
  private static let transferLimit: Interval = .seconds(150)
  let regions: [Region]
  let episodes: Episodes
  unowned let world: World

  func run() {
    var times: [Interval] = []
    var isOver: Bool = false
    var kind: Kind?
    var slotOfMessages: UInt16?
    func record(_ write: String, in slot: UInt16?, _ time: Interval) {
      world.note("world", "\(write) takes \(time)")
      // A slot's writes keep their order, so none passes a channel's large message (docs/internals/slow-replication.md).
      if let slot, slot == slotOfMessages { return }
      if time > Self.hardLimit { world.fail("\(write) takes \(time) beside a large transfer") }
      times.append(time)
    }
    let transfer: () -> Void = {
      let drawn: Kind = world.random.pick([.job, .job, .call, .messages])
      kind = drawn
      send(drawn) { slotOfMessages = $0 }
      isOver = true
    }
    let publish: () -> Void = {
      let publishers: [(UInt16, Publisher)] = world.channels.map {
        ($0.slot, Publisher($0, in: world))
      }
      while !isOver {
        let began: Instant = elapsed
        let entry: SimulatedNode = world.random.pick(world.nodes)
        let (slot, publisher) = world.random.pick(publishers)
        publisher.insist(at: entry)
        record("a publish at \(entry.name)", in: slot, elapsed - began)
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
      let slot: UInt16? = call.choices.isKeyed ? world.calls.slot : nil
      if call.work == .seconds(0) { record("\(call) from \(region)", in: slot, time) }
    }
    let slow: Int = times.count { $0 > Self.usualLimit }
    if slow > (times.count + 99) / 100 {
      world.fail("\(slow) of \(times.count) small writes take over \(Self.usualLimit)")
    }
    // A session's window can keep a lane's call from ever filling the socket, and a node measures only a full one.
    if kind != .call { ClusterCheck(in: world).expectSlowLink() }
  }

  private func send(_ kind: Kind, onMessages: (_ slot: UInt16) -> Void) {
    let tenant = SecondTenant(in: world)
    if kind == .messages {
      publish(as: tenant.name, onStart: onMessages)
    } else {
      call(as: tenant, isKeyed: kind == .job)
    }
    world.note("world", "the large transfer has ended")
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

  private func publish(as tenant: String, onStart: (_ slot: UInt16) -> Void) {
    let name: String = world.name("\(tenant)/sim/") { ChannelID(family: .skytale, name: $0).slot }
    let channel = ChannelLedger(name, in: world)
    let count: Int = world.random.pick([3, 6, 24])
    channel.padding = [UInt8](repeating: 7, count: 2_700_000 / count)
    let entry: SimulatedNode = world.random.pick(world.nodes)
    episodes.announce("\(count) large messages in slot \(channel.slot) at \(entry.name)")
    onStart(channel.slot)
    let publishOne: () -> Void = {
      if Publisher(channel, in: world).publishOnce(at: entry, within: Self.transferLimit) { return }
      channel.fail("a large message is not acknowledged")
    }
    together(Array(repeating: publishOne, count: count))
    channel.checkArchive()
  }
}
