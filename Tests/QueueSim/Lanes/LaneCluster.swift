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
    var link: LaneLink?
    var followState = FollowState.none

    init(_ owner: SimOwner) { self.owner = owner }
  }

  static let regions = ["eu", "us", "ap"]
  static let step = Interval.milliseconds(20)

  var random: SimRandom
  let ledger: CallLedger
  private(set) var now = Now(
    monotonic: .zero + .seconds(100), wall: .zero + .seconds(1_800_000_000))
  /// No message enters or leaves this region until then.
  var cut = (region: "", until: Instant.zero)
  var isCalm = true
  private(set) var failovers = 0
  private let mainRegion: String
  private let fault: QueueFault?
  private var logs: [QueueName: SimLog] = [:]
  /// The last load of each name owns its log.
  private var loads: [Load] = []
  private(set) var links: [LaneLink] = []
  private var lastStream: UInt64 = 0

  init(seed: UInt64, ledger: CallLedger, fault: QueueFault?) {
    random = SimRandom(seed: seed)
    mainRegion = random.pick(Self.regions)
    self.ledger = ledger
    self.fault = fault
    for name in [QueueWorld.name] + Self.regions.compactMap(QueueWorld.name.inLane) {
      load(name, from: SimLog())
    }
  }

  var time: Instant { now.monotonic }
  var ticks: Bool { time.nanoseconds % (Limits.queueTickMilliseconds * 1_000_000) == 0 }

  var mainOwner: SimOwner { loads.last { $0.owner.engine.name.lane == nil }!.owner }

  func later(_ milliseconds: ClosedRange<Int>) -> Instant {
    time + .milliseconds(Int64(random.within(milliseconds)))
  }

  /// A stream to the queue's owner, or now and then to a former one. `path` applies only to lanes.
  func connect(
    to name: QueueName, from region: String, as tenant: String = "acme", path: LanePath,
    namesLane: Bool = true
  )
    -> LaneLink
  {
    let ownerRegion = name.lane ?? mainRegion
    let ends = [region, ownerRegion]
    let roundTrip: Int64 =
      region == ownerRegion ? 0 : !ends.contains("ap") ? 80 : ends.contains("us") ? 140 : 200
    lastStream += 1
    let client = QueueClient(tenant: tenant, region: region, roundTrip: .milliseconds(roundTrip))
    let stream = SimStream(id: lastStream, client: client, heardAt: time)
    let candidates = loads.filter { $0.owner.engine.name == name }
    (random.oneIn(4) ? random.pick(candidates) : candidates.last)?.owner.streams.append(stream)
    let link = LaneLink(
      stream, ownerRegion: ownerRegion, path: name.lane == nil ? LanePath() : path,
      greeting: namesLane ? [QueueResponse(kind: .nearest, lane: region)] : [])
    links.append(link)
    return link
  }

  func advance() {
    now = Now(monotonic: time + Self.step, wall: now.wall + Self.step)
    links.removeAll { $0.stream.isBroken }
    for link in links
    where time >= cut.until
      || (link.ownerRegion == cut.region) == (link.stream.client.region == cut.region)
    {
      link.carry(at: time)
    }
    for load in loads where time >= load.endsAt {
      load.owner.crash()
      load.link?.isGivenUp = true
    }
    loads.removeAll { time >= $0.endsAt }
    for load in loads where time >= load.frozenUntil {
      followMain(load)
      if let violation = load.owner.advance(at: now, ticks: ticks, isCalm: isCalm, &random) {
        ledger.violate(violation)
      }
    }
  }

  private func followMain(_ load: Load) {
    let name = load.owner.engine.name
    guard let region = name.lane else { return }
    let state = load.owner.engine.followState
    let hasChanged = exchange(&load.followState, with: state) != state
    if state == .none { load.link?.isGivenUp = true }
    if let responses = load.link?.takeResponses(at: time) {
      if hasChanged, let renewal = state.request(.renew, of: name) {
        load.link?.send(renewal, at: time)
      }
      for response in responses { load.owner.engine.receiveMain(response, at: now) }
    } else if let open = state.request(.open, of: name) {
      load.link = connect(to: name.main, from: region, path: LanePath(), namesLane: false)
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
    do throws(Fault) {
      loads.append(
        Load(try SimOwner(log, of: name, firstLease: random.next(), at: now, fault: fault)))
    } catch {
      ledger.violate("\(error)")
    }
  }
}
