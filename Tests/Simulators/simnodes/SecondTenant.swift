import Base
import CallSim
import Digest
import TestKit

/// A tenant beside that of the run's usual load. Its agents have the SDK's default options, so no option excuses a failure.
struct SecondTenant {
  let name: String
  private unowned let world: World

  init(in world: World) {
    self.world = world
    name = world.tenantName("second-")
    world.createTenant(name)
  }

  /// Publishes so many bytes at once to a new channel in `slot`, through one node.
  func publish(_ bytes: Int, inMessages count: Int, in slot: UInt16) {
    let channelName: String = (0...).lazy.map { "\(name)/sim/\($0)" }
      .first { ChannelID(family: .skytale, name: $0).slot == slot }!
    let channel = ChannelLedger(channelName, in: world)
    channel.padding = [UInt8](repeating: 7, count: bytes / count)
    let entry: SimulatedNode =
      world.plan?.episode == .bulk ? world.random.pick(world.nodes) : world.owner(of: slot)
    world.note("fault", "\(count) large messages in slot \(slot) at \(entry.name)")
    let publishOne: () -> Void = {
      if Publisher(channel, in: world).publishOnce(at: entry, within: .seconds(150)) { return }
      channel.fail("a large message is not acknowledged")
    }
    together(Array(repeating: publishOne, count: count))
    channel.checkArchive(at: entry)
  }

  /// Calls a new skill whose main queue is in `slot`, and expects the result of a first attempt.
  /// `meanwhile` runs once the call is made.
  func call(
    _ choices: CallChoices, work: Interval = .seconds(0), in slot: UInt16, from source: Region,
    to target: Region,
    meanwhile: (SimCall) -> Void = { _ in }
  ) {
    let log: String = (0...).lazy.map { "\(name)//skill\($0)" }
      .first { ChannelID(family: .skytale, name: $0).slot == slot }!
    let mix = OptionMix(seed: world.seed, among: [])
    let ranges = Release.Ranges(leaseMilliseconds: [10_000], slots: [1])
    let ledger = CallLedger(QueueName(log: log)!, mix: mix, ranges: ranges)
    ledger.excuses.clockError = world.clockError
    if world.isVerbose { ledger.trace = { world.note("second", $0) } }
    var release: Release = ledger.releases[0]
    release.isLeaseDefault = true
    let site = AgentSite(tenant: name, mix, in: world)
    let caller = CallerProgram(1, in: site.startAgent("caller", in: source), ledger)
    let worker = WorkerProgram(release, in: site.startAgent("worker", in: target), ledger)
    world.expect("the second tenant's worker serves") { worker.isReady }

    let call: SimCall = ledger.makeCall(choices, at: elapsed)
    call.work = work
    caller.start(call)
    meanwhile(call)
    world.expect("the second tenant's call ends", within: .seconds(180)) { call.hasEnded }
    if let violation = ledger.violation { world.fail("in the second tenant, \(violation)") }
    world.outcome.excuses.add(ledger.excused)
    if !call.hasResult || call.starts.count != 1 {
      world.fail("the second tenant's call does not succeed in its first attempt")
    }
  }
}
