package import Accounts
import BaseCrypto
import Gossip
import Grpc
import Http
package import NodeCore
import PeerRpc
package import Registry
import RegistryMessages

/// The registry and its gossip on a loop of their own: calls in, answers out, rows to the store, calls to
/// other relays. Everything but `init` and `start` runs on that loop.
///
/// A request therefore never changes threads, and a burst of lookups delays no message. The rows of one turn are written as
/// one batch, and a registration is acknowledged once it is written.
package final class RegistryHost: @unchecked Sendable {
  let node: NodeContext
  let tokenHost: TokenHost
  /// nil: `p2p.listen` is off. Set once, before `start`.
  package var peerRelay: PeerRelay?
  /// The relay's name among AgentAnycast's peers: its peer id, or, when it relays for none, its relay id.
  var peerName: String { peerRelay.map { "\($0.id)" } ?? settings.relayID }
  package let loop: EventLoop
  package let settings: NodeSettings.Registry
  var registry: Registry
  var gossip: Gossip
  let tenants: TenantRegistryHost
  let proof: PeerProofs
  /// Answers that go out when the rows of this turn are written.
  @LoopBound private var waiting: [(Fault?) -> Void]
  private var writesUnderWay = 0
  package let dialer: RelayDialer?
  /// The other nodes of the cluster, by their number in `gossip.peers`, and back.
  var clusterNodes: [Int: NodeID] = [:]
  var clusterPeers: [NodeID: Int] = [:]
  var calls: ClusterCalls?
  var news: NewsBoard?
  private var rounds: GossipRounds
  private(set) var isSealed = false
  /// The last log line on peers that name too many relays: its time, and the counts in it.
  private var loggedAt: Instant?
  private var loggedOriginless = 0
  private var loggedLongVectors = 0
  /// Figures for metrics; from any thread.
  package let facts = Guarded(Facts())

  package struct Facts: Sendable {
    package var local = 0
    package var federated = 0
    package var tombstones = 0
    package var skills = 0
    package var origins = 0
    package var hidden = 0
    package var counts = RegistryCounts()
    package var rejected = 0
    package var longVectors = 0
    package var exchanges = 0
    package var failures = 0
    package var sent = 0
    package var received = 0
    package var failing = 0
  }

  /// Empty: `start` reads the store's rows.
  package init(tokenHost: TokenHost, index: Int) throws(Fault) {
    self.tokenHost = tokenHost
    node = tokenHost.node
    var settings = node.settings.registry
    settings.relayID = try node.relayName()
    self.settings = settings
    do {
      loop = try EventLoop.start(index: index, name: "registry", clock: node.clock)
    } catch {
      throw Fault(.unavailable, "\(error)")
    }
    var limits = RegistrySettings(relayID: settings.relayID, seed: Random.uint64())
    limits.ttl = settings.ttl
    limits.capacity = settings.capacity
    limits.foreignCapacity = settings.federatedCapacity
    limits.originTimeout = settings.originTimeout
    limits.tombstoneLife = settings.tombstoneLife
    limits.keepsLists = node.settings.registryApi != nil
    var rhythm = GossipSettings(relayID: settings.relayID, seed: Random.uint64())
    rhythm.interval = settings.interval
    rhythm.fanout = settings.fanout
    tenants = TenantRegistryHost(limits, rhythm, at: loop.now)
    limits.notesDisplaced = true
    registry = Registry(settings: limits, at: loop.now)
    gossip = Gossip(
      settings: rhythm,
      peers: settings.peers.map { peer in
        peer.name.isEmpty
          ? GossipPeer(name: peer.address.description, trust: .everything)
          : GossipPeer(name: peer.name, trust: .own(peer.name))
      })
    rounds = GossipRounds(
      .registry,
      hasOutsideRelays: !settings.peers.isEmpty || node.settings.federationAddress != nil)
    proof = PeerProofs(settings.proof)
    _waiting = LoopBound([], on: loop)
    dialer = settings.peers.isEmpty ? nil : try RelayDialer(settings, index: index + 1)
    tenants.host = self
  }

  /// Reads the rows, some seconds for a million agents, and begins the steps of the clock. Before the
  /// listeners are opened: calls wait on this loop until the rows are there, and agents' messages on
  /// theirs do not.
  package func start() {
    loop.post { [self] in
      load()
      loop.onTurnEnd = { [unowned self] in endTurn() }
      everySecond()
      if dialer != nil || calls != nil { everyRound() }
    }
  }

  private func load() {
    let now = loop.now
    do throws(Fault) {
      let first = [DocumentRow.tablePrefix + 1]
      try unsafe node.store.scan(.registry, from: first, bulk: true) { key, value in
        let (key, value) = unsafe ([UInt8](key), [UInt8](value))
        if key.first == TenantRegistryHost.rowPrefix {
          tenants.load(key: key, value: value, at: now)
        } else {
          registry.load(key: key, value: value, at: now)
        }
        return true
      }
    } catch {
      node.log.error("cannot read the registry: it is not served", ["why": .of(error)])
      isSealed = true
    }
    registry.finishLoading(at: now)
    tenants.engine.registry.finishLoading(at: now)
    let damaged = registry.counts.damagedRows + tenants.engine.registry.counts.damagedRows
    if damaged > 0 { node.log.error("damaged registry rows are not used", ["rows": .of(damaged)]) }
  }

  // MARK: time

  private func everySecond() {
    if isSealed { return }
    // The trust comes first, as another thread may correct the clock at any moment.
    let isClockTrusted = node.clock.isTrusted
    let now = node.clock.read()
    registry.receiveTick(at: now, isClockTrusted: isClockTrusted)
    tenants.tick(at: now, isClockTrusted: isClockTrusted)
    complain()
    refreshFacts()
    loop.schedule(after: .seconds(1)) { [unowned self] in everySecond() }
  }

  /// Once a minute at most: what operators have to know of what peers send.
  private func complain() {
    let originless = registry.counts.originless
    let longVectors = gossip.longVectors
    guard originless > loggedOriginless || longVectors > loggedLongVectors,
      loggedAt.map({ loop.now.monotonic - $0 >= .minutes(1) }) ?? true
    else { return }
    loggedAt = loop.now.monotonic
    if originless > loggedOriginless {
      node.log.warn(
        "the registry has records of as many relays as it can: those of further ones are refused",
        ["relays": .of(registry.origins.count), "records": .of(originless - loggedOriginless)])
    }
    if longVectors > loggedLongVectors {
      node.log.warn(
        "a relay names too many relays: what it sends is refused",
        ["vectors": .of(longVectors - loggedLongVectors)])
    }
    loggedOriginless = originless
    loggedLongVectors = longVectors
  }

  private func everyRound() {
    if isSealed { return }
    let due = rounds.receiveTick(&gossip, &registry, news: news, at: loop.now) { clusterNodes[$0] }
    for call in due { make(call) }
    tenants.round()
    let wait = min(gossip.nextRound, tenants.nextRound) - loop.now.monotonic
    loop.schedule(after: max(wait, .milliseconds(10))) { [unowned self] in everyRound() }
  }

  /// Calls every peer now. Returns how many.
  package func syncNow() -> Int {
    let calls = gossip.receiveTick(&registry, forced: true, at: loop.now)
    for call in calls { make(call) }
    tenants.round(forced: true)
    return calls.count
  }

  private func refreshFacts() {
    var now = Facts()
    now.local = registry.localCount
    now.federated = registry.foreignCount
    now.tombstones = registry.tombstoneCount
    now.skills = registry.skillCount
    now.origins = registry.origins.count
    now.hidden = registry.origins.reduce(0) { $0 + ($1.isHidden ? 1 : 0) }
    now.counts = registry.counts
    now.rejected = gossip.rejected
    now.longVectors = gossip.longVectors
    for peer in gossip.peers {
      if peer.isGone { continue }
      now.exchanges += peer.counts.exchanges
      now.failures += peer.counts.failures
      now.sent += peer.counts.sent
      now.received += peer.counts.received
      now.failing += peer.failing > 0 ? 1 : 0
    }
    facts.value = now
  }

  // MARK: rows

  /// `done` is called once what has changed in this turn is written.
  func afterWrite(_ done: @escaping (Fault?) -> Void) { waiting.append(done) }

  private func endTurn() {
    tenants.engine.reclaim(in: &registry, at: loop.now)
    rounds.announce(changes: registry.changes, on: news)
    tenants.announceChanges()
    guard registry.hasWrites || tenants.hasWrites || !waiting.isEmpty else { return }
    let answers = waiting
    waiting = []
    if isSealed {
      for answer in answers { answer(Fault(.draining)) }
      return
    }
    writesUnderWay += 1
    let holder = LoopBound(answers, on: loop)
    var rows = registry.takeWrites()
    tenants.addWrites(to: &rows)
    node.store.submit(rows, synced: false) { [self] result in
      loop.post { [self] in
        writesUnderWay -= 1
        var fault: Fault?
        if case .failure(let failure) = result { fault = failure }
        for answer in holder.value { answer(fault) }
      }
    }
  }

  package var isQuiet: Bool {
    writesUnderWay == 0 && waiting.isEmpty && !registry.hasWrites && !tenants.hasWrites
  }

  /// The last rows are on their way; nothing is written after them.
  package func seal() {
    endTurn()
    isSealed = true
  }

  package func stop() {
    dialer?.stop()
    loop.stop()
    loop.join()
    dialer?.join()
  }

  // MARK: calls to other relays

  private func make(_ call: GossipCall) {
    if let node = clusterNodes[call.peer] {
      return ask(node, .gossip, call) { [self] in receive($0, to: call, isSync: $1) }
    }
    guard let dialer else { return }
    let path: String
    let bytes: [UInt8]
    let isSync: Bool
    switch call.request {
    case .sync(let request):
      path = FederationService.syncRegistrations.path
      bytes = request.encoded()
      isSync = true
    case .push(let request):
      path = FederationService.pushRegistrations.path
      bytes = request.encoded()
      isSync = false
    }
    dialer.call(call.peer, path, bytes) { [self] outcome in
      loop.post { [self] in
        if isSealed { return }
        receive(outcome, to: call, isSync: isSync)
      }
    }
  }

  private func receive(_ outcome: RelayDialer.Outcome, to call: GossipCall, isSync: Bool) {
    let before = gossip.peers[call.peer].failing
    if let next = gossip.receive(outcome, to: call, isSync: isSync, &registry, at: loop.now) {
      make(next)
    }
    if case .failure(let status, let message) = outcome, before == 0,
      gossip.peers[call.peer].failing == 1
    {
      node.log.warn(
        "a relay does not answer",
        ["relay": .of(gossip.peers[call.peer].name), "why": .of("\(status): \(message)")])
    }
  }

  // MARK: who calls

  /// Decides what is taken from a caller that names itself `relayID`.
  func trust(_ relayID: String, _ call: GrpcCall) throws(Fault) -> GossipTrust {
    if call.session.isSecure {
      guard let name = call.connection?.peerName, name == relayID else {
        throw Fault(.forbidden, "the certificate is not that of relay \(relayID.prefix(64))")
      }
      return .everything
    }
    for peer in settings.peers where peer.name == relayID && !relayID.isEmpty {
      // Where the address is a number, calls come from there.
      let host = peer.address.host
      let isNumber = host.contains(":") || host.allSatisfy { $0.isNumber || $0 == "." }
      if isNumber, call.peer.host != host, !(peer.address.isLoopback && call.peer.isLocal) {
        continue
      }
      return .own(relayID)
    }
    return .nothing
  }
}

extension Gossip {
  /// Takes in the outcome of a call, and returns the next call of its exchange.
  mutating func receive(
    _ outcome: RelayDialer.Outcome, to call: GossipCall, isSync: Bool, _ registry: inout Registry,
    at now: Now
  ) -> GossipCall? {
    switch outcome {
    case .answer(let bytes):
      if isSync, let answer = try? AnycastSyncRegistrationsResponse(decoding: bytes) {
        return receive(answer, to: call, &registry, at: now)
      }
      if !isSync, let answer = try? AnycastPushRegistrationsResponse(decoding: bytes) {
        return receive(answer, to: call, &registry, at: now)
      }
      receiveFailure("the answer is no valid message", to: call, at: now)
    case .failure(let status, let message):
      let refuses = status == .unimplemented || status == .permissionDenied
      receiveFailure("\(status): \(message)", refusesPush: refuses, to: call, at: now)
    }
    return nil
  }
}
