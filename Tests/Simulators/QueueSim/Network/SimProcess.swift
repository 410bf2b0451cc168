import AgentBase
import Base
import CallSim
import Queue
import RelayAccess
import Seeded

/// The host of one agent, and the way to its node. SAFETY: a simulation has one thread.
final class SimProcess: SimPlatform, HostNetwork, @unchecked Sendable {
  /// nil once it has closed.
  private(set) var agent: SimAgent!
  /// The process as its node names it to the queues.
  let client: QueueClient
  unowned let world: SimNetwork
  /// False: its node is of version 0.3.0, and has only `Attach`.
  var hasSessions: Bool
  /// Its node sends heartbeats while a queue's owner is silent.
  let hasNodeHeartbeats: Bool
  /// The queues take it for an agent of revision 1, which closes their lanes.
  var predatesLanes = false
  let lanePath = LanePath()
  var isFrozen = false
  /// Set while its node has no quorum: the region to which its other address leads, and the host of that node once it is known.
  var bypass: (region: String, ownHost: String?)?
  /// No frame passes between the agent and its node until then.
  var stalledUntil = Instant.zero
  /// For each stream and direction.
  var bytesPerStep = 1 << 30
  /// The messages of its attachments, in both directions.
  var messageCount = 0
  var streams: [SimRpc] = []
  private let ownLoop: SimLoop
  private let passesHttp2: Bool

  init(_ name: String, _ client: QueueClient, _ mix: OptionMix, in world: SimNetwork) {
    self.client = client
    self.world = world
    ownLoop = SimLoop(seed: mix.random.next(), at: world.now)
    hasSessions = !mix.draws(.oldNode, oneIn: 3)
    hasNodeHeartbeats = !mix.random.oneIn(3)
    passesHttp2 = !mix.draws(.webSocket, oneIn: 2)
    let silent = mix.draws(.silentAddress, oneIn: 2) ? mix.random.within(1...3) : 0
    let addresses = (0..<silent).map { "http://silent\($0)" } + ["http://node1", "http://node2"]
    var access = AccessSettings(identity: name, apis: addresses)
    access.relays = addresses
    access.nearest = false
    agent = SimAgent(access, on: self)
  }

  var hasEnded: Bool { ownLoop.isClosed && streams.isEmpty }
  /// Those of its attachments.
  var links: [QueueLink] { streams.flatMap { $0.node?.links ?? [] } }

  func advance() {
    let isStalled = time < stalledUntil
    for stream in streams { stream.node?.advance() }
    if !isFrozen {
      ownLoop.turn(at: world.now) {
        for stream in streams where !isStalled { stream.deliverResponses(bytes: bytesPerStep) }
      }
    }
    for stream in streams where !isStalled { stream.deliverRequests(bytes: bytesPerStep) }
    streams.removeAll { $0.isOver }
  }

  // MARK: faults

  func kill() {
    isFrozen = false
    stalledUntil = .zero
    agent?.kill()
  }

  /// The agent loses its session, with the frames that are on their way.
  func resetConnections() { for stream in streams { stream.fail("the connection was reset") } }

  /// Each attachment ends, and the session stays.
  func breakLinks() { for link in links { link.stream.isBroken = true } }

  // MARK: a node without a quorum

  func client(at host: String) -> QueueClient {
    guard let bypass, bypass.ownHost ?? host != host else { return client }
    return QueueClient(tenant: client.tenant, region: bypass.region)
  }

  func serves(_ service: String, at host: String) -> Bool {
    guard service.hasPrefix("posthouse.quorum"), let known = bypass else { return true }
    // An agent asks its own node first.
    bypass?.ownHost = known.ownHost ?? host
    return bypass?.ownHost != host || service.hasSuffix("/" + client.region)
  }

  // MARK: the host

  var loop: any HostLoop { ownLoop }
  var network: any HostNetwork { self }
  var time: Instant { world.time }

  func exit() {
    ownLoop.close()
    agent = nil
  }

  func offers(_ carrier: Carrier, to place: ServicePlace) -> Bool { carrier != .http3 }
  func proxy(for endpoint: HostAndPort, isSecure: Bool) -> ForwardProxy? { nil }
  func load(_ ca: PinnedCAs?) {}

  func connect(to place: ServicePlace, over carrier: Carrier, _ timeouts: ConnectionTimeouts)
    -> any HostConnection
  {
    if place.host.hasPrefix("silent") { return SimConnection(.silent, to: place.host, of: self) }
    return SimConnection(
      passesHttp2 || carrier == .websocket ? .open : .refusesCarrier, to: place.host, of: self)
  }
}
