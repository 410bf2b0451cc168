package import Engine
import Link
import LinkMail
package import NodeCore
package import Ownership

/// A mail from a shard to a node that owns channels.
struct FarMail: Sendable {
  var node: NodeID
  /// Counts how often the state shared with that node became void, as the shard has heard: older
  /// mail is dropped, and asked again by `FarSessions`.
  var generation: UInt32
  var mail: LinkMail
}

/// An event of the link to another node, from loop 0 to a shard.
enum FarInput: Sendable {
  case mail(NodeID, LinkMail)
  /// The state shared with the node is void; from now on mail has this generation.
  case forgotten(NodeID, generation: UInt32)
  /// The link has given the node up: nobody waits for it any longer.
  case unreachable(NodeID, generation: UInt32)
  case congested(NodeID, Bool)
  /// The link was too full for a publish.
  case refused(NodeID, SessionID, channel: UInt32, token: UInt64)
}

/// The sessions of one loop that use channels of other nodes: turns what they ask into mail for links, and what comes back
/// into what an engine of this node would say. Everything here runs on its shard's loop.
package final class ShardFar: @unchecked Sendable {
  /// The shard holds it.
  @safe unowned(unsafe) let shard: Shard
  let links: LinkHost
  let own: NodeID
  /// Where this loop's requests go. Loop 0's is that of the links and of the token API, too.
  package var routes: SlotRoutes {
    unsafeAddress { unsafe UnsafePointer(boundRoutes.address) }
    unsafeMutableAddress { unsafe boundRoutes.address }
  }
  private let boundRoutes: LoopBound<SlotRoutes>
  private var sessions: FarSessions {
    unsafeAddress { unsafe UnsafePointer(boundSessions.address) }
    unsafeMutableAddress { unsafe boundSessions.address }
  }
  private let boundSessions: LoopBound<FarSessions>
  package var hasUnanswered: Bool { sessions.hasUnanswered }
  /// True when sessions have channels that became this node's own after they were opened: they
  /// still ask by way of the link to this node itself.
  private var hasComeHome = false
  private var outbox: [FarMail] = []
  private var generations: [(node: NodeID, generation: UInt32)] = []
  private var isPaying = false
  /// Nodes out of reach.
  private var lost: Set<NodeID> = []
  private var effects: [FarEffect] = []
  private var isRunning = false
  @LoopBound private var waiting: [ChannelID: Waiting]
  /// The time for which the next tick is set.
  private var tickAt = Instant.distantFuture
  private(set) var stray = 0
  /// Agents' requests for this node's slots. Like the shard's counters, they have no check of the loop.
  package var requests: RequestCounts = RequestCounts()
  /// The lease that outlasts a region's failover, by the newest map; 0: workers' own defaults hold.
  package private(set) var defaultLeaseMilliseconds: UInt32 = 0
  /// Every node of the cluster can take over a queue with these features.
  package private(set) var queues: (storeStates: Bool, haveLastTurns: Bool) = (false, false)
  /// The requests that wait for slots on their way.
  @LoopBound var held: [UInt16: HeldSlot]

  /// A channel without a known owner, or whose owner refused it as not its own.
  private struct Waiting {
    let ref: ChannelRef
    let since: Instant
    var after: UInt64
    /// When the owner was asked again; when it does not refuse within a second, all is well.
    var askedAt: Instant?
    var nextTry: Instant
    var pauseMilliseconds: Int64
  }

  init(_ shard: Shard, _ links: LinkHost, writer: UInt64) {
    self.shard = shard
    self.links = links
    own = links.own
    _waiting = LoopBound([:], on: shard.loop)
    _held = LoopBound([:], on: shard.loop)
    boundRoutes = LoopBound(SlotRoutes(own: links.own), on: shard.loop)
    boundSessions = LoopBound(FarSessions(loop: shard.index, writer: writer), on: shard.loop)
  }

  var count: Int { sessions.count }
  /// Channels of other nodes that sessions here use.
  package var channels: [ChannelRef] { sessions.allChannels }
  package var channelNames: [String] { channels.map(\.name) }

  /// Where a session's request for a channel goes. A channel that became this node's own while the session used it is
  /// asked over the link to this node itself.
  @inline(__always) func route(of channel: ChannelID, for session: SessionID) -> SlotRoute {
    let route = routes.route(of: channel.slot, for: .sessions)
    guard hasComeHome, route.elsewhere == nil, sessions.uses(session, channel) else { return route }
    return .node(own)
  }

  /// The channel's owner is out of reach: nothing can be archived there.
  @inline(__always) func isLost(_ channel: ChannelID) -> Bool {
    !lost.isEmpty && lost.contains(routes.owner(of: channel.slot))
  }

  // MARK: from sessions

  func publish(
    _ session: Session, _ channel: ChannelRef, _ publication: Publication, to node: NodeID
  ) {
    sessions.publish(
      session.id, session.principal, session.kind, channel, publication, to: node, into: &effects)
    run()
  }

  func subscribe(
    _ session: Session, _ channel: ChannelRef, _ wanted: SubscribeRequest, to node: NodeID
  ) {
    sessions.subscribe(
      session.id, session.principal, session.kind, channel, start: wanted.start,
      follow: wanted.follow, limit: wanted.limit, token: wanted.token, to: node, into: &effects)
    run()
  }

  func unsubscribe(_ session: Session, _ channel: ChannelRef) {
    sessions.unsubscribe(session.id, channel, into: &effects)
    run()
  }

  func credit(_ session: SessionID, bytes: Int, to node: NodeID) {
    sessions.credit(session, bytes: bytes, to: node, into: &effects)
    run()
  }

  func close(_ session: SessionID) {
    sessions.close(session, into: &effects)
    run()
  }

  // MARK: from loop 0

  func receive(_ inputs: [FarInput]) {
    for input in inputs {
      switch input {
      case .mail(let node, let mail): sessions.receive(mail, from: node, into: &effects)
      case .forgotten(let node, let generation):
        note(generation, of: node)
        lost.remove(node)
        sessions.receiveForgotten(node, into: &effects)
      case .unreachable(let node, let generation):
        note(generation, of: node)
        lost.insert(node)
        sessions.receiveUnreachable(node, into: &effects)
      case .congested(let node, let isCongested):
        sessions.receiveCongested(node, isCongested, into: &effects)
      case .refused(let node, let session, let channel, let token):
        sessions.receiveRefused(session, channel: channel, token: token, by: node, into: &effects)
      }
      run()
    }
  }

  /// Takes a newer map. Requests to nodes that own a channel no longer go to the new owners.
  func receive(_ next: RingMap) {
    let before = (shard.regions, shard.ownRegion)
    guard routes.receive(next) else { return }
    shard.receive(next.regions)
    queues = (next.clusterVersion >= .savedStates, next.clusterVersion >= .lastTurns)
    defaultLeaseMilliseconds =
      shard.node.settings.cluster?.failoverTimes.leaseMilliseconds(among: next.nodes) ?? 0
    shard.queueStreamBudget.scale = 1 + next.regions.laneNames.count
    if before != (shard.regions, shard.ownRegion) { shard.announceLanes() }
    followOwners()
  }

  /// Asks the present owners of channels for what sessions had asked of earlier ones.
  func followOwners() {
    guard routes.map != nil else { return }
    for ref in sessions.channels(whoseOwnerIsNot: { routes.owner(of: $0.slot) }) {
      let owner = routes.owner(of: ref.id.slot)
      if owner == own { hasComeHome = true }
      if owner != .none { waiting[ref.id] = nil }
      sessions.receiveOwner(of: ref, owner, into: &effects)
    }
    for one in waiting.values where one.askedAt == nil && one.after <= routes.revision { ask(one) }
    run()
    shard.slim.receiveMap()
    shard.queueForwarder.receiveRouteChange()
  }

  /// A cursor of a channel of this node: its slot has gone to `owner`, and there it goes on.
  func receiveMoved(_ cursor: MovedCursor, _ session: Session, to owner: NodeID) {
    sessions.receiveMoved(cursor, session.principal, session.kind, to: owner, into: &effects)
    run()
  }

  // MARK: effects

  private func run() {
    // Effects that one of these brings about come after those at hand.
    if isRunning { return }
    isRunning = true
    var at = 0
    while at < effects.count {
      // Taken out, not copied: a copy counts references.
      var effect = FarEffect.creditDue
      swap(&effect, &effects[at])
      at += 1
      perform(effect)
    }
    effects.removeAll(keepingCapacity: at <= 4_096)
    isRunning = false
  }

  private func perform(_ effect: FarEffect) {
    switch effect {
    case .mail(let node, let mail):
      outbox.append(FarMail(node: node, generation: generation(of: node), mail: mail))
    case .deliver(let ids, let channel, let delivery, let node):
      shard.deliver(ids, channel, delivery, from: node)
    case .event(let id, let event): shard.sessions.find(id)?.receive(event, from: Session.farPause)
    case .forgive(let id, let node): shard.sessions.find(id)?.forgetOwed(to: node)
    case .wantMap(let revision, let ref): wait(for: ref, after: revision)
    case .stray: stray &+= 1
    case .creditDue: payLater()
    }
  }

  func generation(of node: NodeID) -> UInt32 {
    for one in generations where one.node == node { return one.generation }
    return 0
  }

  private func note(_ generation: UInt32, of node: NodeID) {
    generations.removeAll { $0.node == node }
    generations.append((node, generation))
  }

  private func payLater() {
    if isPaying { return }
    isPaying = true
    shard.loop.schedule(after: .milliseconds(Limits.farCreditMilliseconds)) { [self] in
      isPaying = false
      sessions.payCredit(into: &effects)
      run()
    }
  }

  // MARK: channels without an owner

  private func wait(for ref: ChannelRef, after revision: UInt64) {
    let now = shard.loop.now.monotonic
    // Each session of the channel reports the same refusal.
    if let known = waiting[ref.id], known.askedAt == nil, known.after >= revision { return }
    let since = waiting[ref.id]?.since ?? now
    let bounds = NodeLimits.farRetryMilliseconds
    let pause = min(
      waiting[ref.id].map { 2 * $0.pauseMilliseconds } ?? bounds.lowerBound, bounds.upperBound)
    waiting[ref.id] = Waiting(
      ref: ref, since: since, after: revision, askedAt: nil, nextTry: now + .milliseconds(pause),
      pauseMilliseconds: pause)
    if routes.revision < revision { links.askForMap(after: revision) }
    tick(at: now + .milliseconds(pause))
  }

  private func tick(at due: Instant) {
    guard due < tickAt else { return }
    tickAt = due
    shard.loop.schedule(after: due - shard.loop.now.monotonic) { [self] in
      guard tickAt == due else { return }
      tickAt = .distantFuture
      tick()
    }
  }

  /// Asks the owners by the newer map again, and ends requests that have waited for too long.
  private func tick() {
    let now = shard.loop.now.monotonic
    for (id, one) in waiting {
      if let asked = one.askedAt {
        if now - asked > .seconds(1) { waiting[id] = nil }
      } else if now - one.since >= links.settings.timeout || !shard.admits(one.ref) {
        waiting[id] = nil
        sessions.receiveUnowned(one.ref, into: &effects)
      } else if routes.revision >= one.after, now >= one.nextTry {
        ask(one)
      }
    }
    run()
    if waiting.isEmpty { return }
    let latest = now + .milliseconds(NodeLimits.farRetryMilliseconds.upperBound)
    tick(at: waiting.values.map(\.nextTry).filter { $0 > now }.reduce(latest, min))
  }

  private func ask(_ one: Waiting) {
    let owner = routes.owner(of: one.ref.id.slot)
    guard owner != .none else { return }
    waiting[one.ref.id]?.askedAt = shard.loop.now.monotonic
    sessions.receiveOwner(of: one.ref, owner, into: &effects)
  }

  // MARK: the turn

  /// Hands loop 0 what gathered for other nodes. `mail`: for sessions of theirs.
  func endTurn(_ mail: inout [Mail]) {
    guard !outbox.isEmpty || !mail.isEmpty else { return }
    let asked = outbox
    let said = mail
    outbox = []
    mail = []
    outbox.reserveCapacity(min(asked.count, 256))
    mail.reserveCapacity(min(said.count, 256))
    let links = links
    let index = shard.index
    if index == 0 {
      links.receive(asked, said, from: 0)
    } else {
      links.loop.post { links.receive(asked, said, from: index) }
    }
  }
}
