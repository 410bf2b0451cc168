import Base
import CallSim
import ChannelMessages
import Queue
import Seeded

/// The relay's side of `LaneWorld`: a main queue, a lane in each region, and the network between them and their clients.
final class LaneCluster {
  /// One load of a queue, with a lane's stream to the main queue.
  private final class Load {
    let owner: SimOwner
    var frozenUntil = Instant.zero
    /// When a former owner notices that it is one.
    var endsAt = Instant.distantFuture
    var link: QueueLink?
    var followState = FollowState.none
    var intake = LaneIntake.open

    init(_ owner: SimOwner) { self.owner = owner }
  }

  static let regions = ["eu", "us", "ap"]
  static let step = Interval.milliseconds(20)

  var random: SimRandom
  let ledger: CallLedger
  let network: SimNetwork
  /// No message enters or leaves this region until then.
  var cut = (region: "", until: Instant.zero)
  /// The lane of this region takes no new calls until then.
  var closure = (region: "", intake: LaneIntake.open, until: Instant.zero)
  var isCalm = true
  private(set) var failovers = 0
  let mainRegion: String
  let setup: QueueSetup
  private var logs: [QueueName: SimLog] = [:]
  /// The last load of each name owns its log.
  private var loads: [Load] = []

  init(seed: UInt64, ledger: CallLedger, fault: QueueFault?) {
    random = SimRandom(seed: seed)
    mainRegion = random.pick(Self.regions)
    self.ledger = ledger
    setup = QueueSetup(fault: fault, isSmall: !random.oneIn(4), &random)
    setup.drawExtremes(&random)
    network = SimNetwork(ledger.mix)
    network.route = { [unowned self] name, client, process in
      connect(client, to: name, path: name.lane == nil ? LanePath() : process.lanePath)
    }
    for name in [QueueWorld.name] + Self.regions.compactMap(QueueWorld.name.inLane) {
      load(name, from: SimLog())
    }
  }

  var time: Instant { now.monotonic }
  var now: Now { network.now }

  var mainOwner: SimOwner { loads.last { $0.owner.engine.name.lane == nil }!.owner }

  func later(_ milliseconds: ClosedRange<Int>) -> Instant {
    time + .milliseconds(Int64(random.within(milliseconds)))
  }

  /// A link to the queue's owner, or now and then to a former one.
  private func connect(_ client: QueueClient, to name: QueueName, path: LanePath = LanePath())
    -> QueueLink
  {
    let region = client.region
    let ownerRegion = name.lane ?? mainRegion
    let ends = [region, ownerRegion]
    let roundTrip: Int64 =
      region == ownerRegion ? 0 : !ends.contains("ap") ? 80 : ends.contains("us") ? 140 : 200
    var client = client
    client.roundTrip = .milliseconds(roundTrip)
    let candidates = loads.filter { $0.owner.engine.name == name }
    let load = random.oneIn(4) ? random.pick(candidates) : candidates.last!
    return network.link(client, to: load.owner, in: ownerRegion, over: path)
  }

  func advance() {
    network.beginStep(of: Self.step)
    for link in network.links
    where time >= cut.until
      || (link.ownerRegion == cut.region) == (link.stream.client.region == cut.region)
    {
      link.carryRequests(at: time)
      link.carryResponses(at: time)
    }
    for load in loads where time >= load.endsAt {
      load.owner.crash()
      load.link?.isGivenUp = true
    }
    loads.removeAll { time >= $0.endsAt }
    for load in loads where time >= load.frozenUntil {
      followMain(load)
      if let violation = load.owner.advance(at: now, ticks: network.ticks, isCalm: isCalm, &random)
      {
        ledger.violate(violation)
      }
    }
    network.advanceProcesses()
  }

  private func followMain(_ load: Load) {
    let name = load.owner.engine.name
    guard let region = name.lane, load.owner.engine.isLoaded else { return }
    let intake = region == closure.region && time < closure.until ? closure.intake : .open
    if exchange(&load.intake, with: intake) != intake { load.owner.setIntake(intake, at: now) }
    let state = load.owner.engine.followState
    let hasChanged = exchange(&load.followState, with: state) != state
    if state == .none { load.link?.isGivenUp = true }
    if let responses = load.link?.takeResponses(at: time) {
      if hasChanged, let renewal = state.request(.renew, of: name) {
        load.link?.send(renewal, at: time)
      }
      for response in responses { load.owner.receiveMain(response, at: now) }
    } else if let open = state.request(.open, of: name) {
      load.link = connect(QueueClient(tenant: name.tenant, region: region), to: name.main)
      load.link?.send(open, at: time)
    }
  }

  // MARK: faults

  func freeze(_ name: QueueName, until end: Instant) {
    loads.last { $0.owner.engine.name == name }?.frozenUntil = end
  }

  func backUp(_ name: QueueName) -> SimLog { logs[name]!.copy() }

  /// Gives the queue a new owner, while the former one may go on running. `replacement`: the log after a loss.
  func failOver(_ name: QueueName, to replacement: SimLog? = nil, endsFormer: Bool = false) {
    guard let former = loads.last(where: { $0.owner.engine.name == name }) else { return }
    former.owner.depose(keeping: random.below(former.owner.uncommitted.count + 1))
    former.endsAt = endsFormer || random.oneIn(3) ? time : later(0...20_000)
    failovers += 1
    load(name, from: replacement ?? logs[name]!)
  }

  private func load(_ name: QueueName, from log: SimLog) {
    logs[name] = log
    loads.append(Load(SimOwner(log, of: name, setup, at: now, &random)))
  }
}
