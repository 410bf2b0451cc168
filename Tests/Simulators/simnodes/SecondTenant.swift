import Base
import CallSim
import ChannelMessages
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
    let entry: SimulatedNode =
      world.plan?.episode == .bulk ? world.random.pick(world.nodes) : world.owner(of: slot)
    world.note("fault", "\(count) large messages in slot \(slot) at \(entry.name)")
    let publishOne: () -> Void = {
      let publisher = Publisher(channel, in: world)
      publisher.padding = bytes / count
      if publisher.publishOnce(at: entry, within: .seconds(150)) { return }
      channel.fail("a large message is not acknowledged")
    }
    together(Array(repeating: publishOne, count: count))
    channel.checkArchive(at: entry)
  }

  /// Calls a new skill whose main queue is in `slot`, and expects the result of a first attempt.
  /// `meanwhile` runs once the call is made.
  func call(
    _ choices: CallChoices, work: Interval = .seconds(0), in slot: UInt16,
    from source: Region? = nil,
    to target: Region? = nil, idleSeconds: UInt32 = 0, meanwhile: (SimCall) -> Void = { _ in }
  ) {
    let site = site()
    let skill = PlainSkill(
      of: name, in: slot, caller: site.startAgent("caller", in: source), in: world)
    skill.release.config.idleSeconds = idleSeconds
    skill.serve(in: site.startAgent("worker", in: target))
    let call = skill.start(choices, work: work)
    meanwhile(call)
    skill.expectFirstAttempt(of: call)
  }

  func site(lifetime: String = "365d", sharesKey: Bool = false) -> AgentSite {
    AgentSite(
      tenant: name, OptionMix(seed: world.seed, among: []), lifetime: lifetime,
      sharesKey: sharesKey, in: world)
  }
}

/// A skill of a second tenant, and its caller.
final class PlainSkill {
  /// The options of its next worker.
  var release: Release
  private let ledger: CallLedger
  private let caller: CallerProgram
  private unowned let world: World

  /// The main queue is in `slot`. `number` tells a tenant's skills apart.
  init(of tenant: String, number: Int = 0, in slot: UInt16, caller agent: SimAgent, in world: World)
  {
    self.world = world
    let log: String = (0...).lazy.map { "\(tenant)//skill\(number)-\($0)" }
      .first { ChannelID(family: .skytale, name: $0).slot == slot }!
    let ranges = Release.Ranges(leaseMilliseconds: [10_000], slots: [1])
    ledger = CallLedger(
      QueueName(log: log)!, mix: OptionMix(seed: world.seed, among: []), ranges: ranges)
    ledger.excuses.clockError = world.clockError
    if world.isVerbose { ledger.trace = { world.note("second", $0) } }
    release = ledger.releases[0]
    release.isLeaseDefault = true
    caller = CallerProgram(1, in: agent, ledger)
  }

  func serve(in agent: SimAgent) {
    let worker = WorkerProgram(release, in: agent, ledger)
    world.expect("the second tenant's worker serves") { worker.isReady }
  }

  func start(_ choices: CallChoices, work: Interval = .seconds(0)) -> SimCall {
    let call: SimCall = ledger.makeCall(choices, at: elapsed)
    call.work = work
    caller.start(call)
    return call
  }

  func expectFirstAttempt(of call: SimCall) {
    world.expect("the second tenant's call ends", within: .seconds(180)) { call.hasEnded }
    if let violation = ledger.violation { world.fail("in the second tenant, \(violation)") }
    world.outcome.excuses.add(ledger.excused)
    if !call.hasResult || call.starts.count != 1 {
      world.fail("the second tenant's call does not succeed in its first attempt")
    }
  }
}
