import Digest
package import Engine
package import NodeCore
import Ownership
package import Token

/// One loop, one engine: turns what arrives on this loop into engine inputs and the engine's effects
/// into frames, writes, reads and mail for the other shards. Everything here runs on its loop's thread.
/// Counters and outboxes, which change with each message, have no check: they change with the engine or the sessions.
package final class Shard: @unchecked Sendable {
  package let index: Int
  package let loop: EventLoop
  /// The level of publishes that name none.
  package let durability: Engine.Durability
  /// The least level of a publish. After a power cut, elections rely on a node having kept to its own setting, whatever a
  /// publisher or an entry node has asked for.
  let leastDurability: Engine.Durability
  package let node: NodeContext
  /// The data plane holds the shards, and outlives their loops.
  @safe unowned(unsafe) let plane: DataPlaneHost
  package var engine: NodeEngine {
    unsafeAddress { unsafe UnsafePointer(boundEngine.address) }
    unsafeMutableAddress { unsafe boundEngine.address }
  }
  private let boundEngine: LoopBound<NodeEngine>
  package var sessions: SessionTable {
    unsafeAddress { unsafe UnsafePointer(boundSessions.address) }
    unsafeMutableAddress { unsafe boundSessions.address }
  }
  private let boundSessions: LoopBound<SessionTable>
  package var counts: ShardCounters
  let publishTimes: LatencyHistogram
  private var outbox: [[Mail]]
  /// Publishes of one stream to one channel that are not sent on yet.
  private var joined: Joined?
  private struct Joined {
    let session: Session
    let id: SessionID
    let channel: ChannelRef
    var publication: Publication
  }
  /// Mail for sessions of other nodes: their ids name a link in place of a loop.
  private var linkOutbox: [Mail] = []
  /// Messages for sessions of other nodes, by link.
  private var gathered: [LinkGather] = []
  private var hasGathered = false
  /// The way from this loop's sessions to other nodes; nil: this node is alone.
  package internal(set) var far: ShardFar?
  /// Slots of this shard that are about to leave the node.
  @LoopBound var sealing: [UInt16: SlotSealing]
  /// SLIM publishes for each loop: many, and handed over by themselves.
  private var slimOutbox: [[SlimMessage]]
  /// Bytes of SLIM messages that are dealt with, and whose loop has not heard so.
  var slimTaken: [Int]
  private var effects: [Effect] = []
  private var isRunningEffects = false
  /// Writes of this shard: after a failed one those behind it are not tried.
  let chain = WriteChain()
  var writesUnderWay = 0
  private var wakeAt = Instant.distantFuture
  /// Channels by name, so that a stream's name turns into an id once.
  @LoopBound private var channels: [ExactText: ChannelRef]
  /// The bindings of tenants to regions, by this loop's map.
  package internal(set) var regions: RingRegions
  /// The node hands its slots over before it stops.
  package internal(set) var isStopping: Bool = false
  /// Keys and tenants that may not open streams: revoked, suspended, deleted.
  @LoopBound package var ended: RevokedPrincipals
  /// No stream ends with its certificate before this time of the wall clock.
  var nextDismissal: Instant = .distantFuture
  /// The callers that wait for the end of a channel's deletion, by token.
  @LoopBound private var deletions: [UInt64: (Fault?) -> Void]
  private var nextDeletion: UInt64 = 1
  /// Tenants over today's quota: their streams are slowed.
  package var slowTenants: Set<TenantID> = []
  /// `counts.publishedBytes` when this shard last asked for a check of quotas.
  private var checkedBytes = 0
  @LoopBound package var streamBudget: StreamBudget
  @LoopBound package var queueStreamBudget: StreamBudget
  var outdated = SlimOutdated()
  /// SLIM apps of both families.
  package private(set) var slim: SlimHub!
  private(set) var guests: GuestWatch!
  /// Set once, while the node opens.
  package internal(set) var queues: (any ShardQueues)!
  package private(set) var queueStreams: QueueStreams!
  private(set) var queueForwarder: QueueForwarder!
  package private(set) var payloads: ShardPayloads!
  /// This loop's copy of the node's levels.
  package internal(set) var memoryLevels = MemoryLevels()
  /// The keys that this loop verifies JWTs with.
  @LoopBound package var signingKeys: SigningKeySet
  package var usageMeter = UsageMeter()
  package let callTally: CallTally = CallTally()

  init(loop: EventLoop, plane: DataPlaneHost, engine: NodeEngine) {
    index = loop.index
    self.loop = loop
    self.plane = plane
    node = plane.node
    durability = node.settings.engineDurability
    leastDurability = node.settings.cluster == nil ? .written : durability
    boundEngine = LoopBound(engine, on: loop)
    regions = node.regions.value
    let rate = node.settings.streamRate
    _streamBudget = LoopBound(StreamBudget(perSecond: rate.perSecond, burst: rate.burst), on: loop)
    let factor = StreamBudget.queueFactor
    _queueStreamBudget = LoopBound(
      StreamBudget(perSecond: factor * rate.perSecond, burst: factor * rate.burst), on: loop)
    _signingKeys = LoopBound(node.signing.value.set, on: loop)
    _sealing = LoopBound([:], on: loop)
    _channels = LoopBound([:], on: loop)
    _ended = LoopBound(RevokedPrincipals(), on: loop)
    _deletions = LoopBound([:], on: loop)
    _isSealed = LoopBound(false, on: loop)
    boundSessions = LoopBound(SessionTable(loop: index), on: loop)
    counts = ShardCounters()
    publishTimes = LatencyHistogram(
      "posthouse_publish_seconds",
      "Time from a message's arrival at its channel until it is written and has its quorum",
      in: plane.node.metrics)
    outbox = Array(repeating: [], count: node.shardCount)
    slimOutbox = Array(repeating: [], count: node.shardCount)
    slimTaken = Array(repeating: 0, count: node.shardCount)
    slim = SlimHub(shard: self, loops: node.shardCount)
    guests = GuestWatch(shard: self)
    payloads = ShardPayloads(shard: self)
    queueStreams = QueueStreams(shard: self)
    queueForwarder = QueueForwarder(shard: self)
  }

  /// Puts mail for another loop with what leaves at the end of the turn.
  @inline(__always) func post(_ mail: Mail, to loop: Int) {
    if loop < outbox.count { return outbox[loop].append(mail) }
    // An answer may pass messages; all other mail must come behind the messages before it.
    if case .event(_, .answer(_, _, let mls, _), _) = mail, mls != .commit {
    } else {
      takeGathered()
    }
    linkOutbox.append(mail)
  }

  /// Gathers a message for `sessions`, which are all of one link.
  private func gather(_ sessions: [SessionID], _ channel: ChannelRef, _ delivery: Delivery) {
    let link = sessions[0].loop - LinkHost.firstLoop
    while gathered.count <= link { gathered.append(LinkGather()) }
    gathered[link].add(sessions, channel, delivery)
    hasGathered = true
  }

  private func takeGathered() {
    guard hasGathered else { return }
    hasGathered = false
    for link in gathered.indices where !gathered[link].isEmpty {
      for ready in gathered[link].take() { linkOutbox.append(.deliverFar(ready)) }
    }
  }
  @inline(__always) func post(_ message: borrowing SlimMessage, to shard: Int) {
    let last = slimOutbox[shard].count &- 1
    if last >= 0, slimOutbox[shard][last].join(message) { return }
    slimOutbox[shard].append(copy message)
  }

  /// The loop that has a channel of this node.
  @inline(__always) package func owner(of channel: ChannelID) -> Int {
    Int(channel.slot) % node.shardCount
  }

  // MARK: channels

  /// The channel of a name, made once.
  package func channel(_ name: ChannelName) -> ChannelRef {
    // A loaded queue holds its log, and an unloaded one must cost nothing here.
    if name.namespace.isEmpty { return node.makeChannel(name, by: regions) }
    let text = ExactText(name.description)
    if let known = channels[text] { return known }
    if channels.count >= NodeLimits.channelRefs { channels.removeAll(keepingCapacity: true) }
    let made = node.makeChannel(name, by: regions)
    channels[text] = made
    return made
  }

  /// The channel that a text names: `org/namespace/service`, a SLIM name or a queue's log. nil: none.
  package func channel(named text: String) -> ChannelRef? {
    if let (family, name) = SlimChannel.parse(text) {
      return SlimChannel.ref(family, name, by: regions)
    }
    return ChannelName(stored: text).map { channel($0) }
  }

  func forgetChannelNames() { channels.removeAll() }

  // MARK: inputs from sessions of this loop

  /// Takes a publish. Publishes of one stream to one channel go on together, at the end of the turn at the latest.
  func publish(_ session: Session, _ channel: ChannelRef, _ publication: Publication) {
    if joined != nil, joined!.channel === channel, joined!.id == session.id,
      joined!.publication.join(publication)
    {
      return
    }
    sendJoined()
    // A held publish pauses its stream at once.
    if publication.isPlain, far?.routes.isHeld(channel.id.slot, for: .sessions) != true {
      joined = Joined(
        session: session, id: session.id, channel: channel, publication: publication)
    } else {
      send(session, channel, publication)
    }
  }

  /// Adds a frame to the publish before it, when that is of the same stream, to the same channel, and counted.
  @inline(__always)
  func join(
    _ frame: Bytes, type: UInt8, header: UInt64, _ session: SessionID, _ channel: ChannelRef
  ) -> Bool {
    guard joined != nil, joined!.id == session, joined!.channel === channel,
      joined!.publication.token == Publication.counted
    else { return false }
    return joined!.publication.join(frame, type: type, header: header)
  }

  /// Sends on the publishes that were joined. Before anything else that a session sends.
  @inline(__always) func sendJoined() {
    // A refusal may let a stream publish its held messages.
    while let all = joined.take() { send(all.session, all.channel, all.publication) }
  }

  private func send(_ session: Session, _ channel: ChannelRef, _ publication: Publication) {
    if session.dropsPublishes { return }
    if let far {
      // The session has kept the channel's id: only a new stream asks for the id again.
      guard admits(channel) else { return session.receiveEnd(ChannelSlots.refusal) }
      let route = far.route(of: channel.id, for: session.id)
      if route != .here, !publication.more.isEmpty {
        return publication.forEachMessage { send(session, channel, $0) }
      }
      if route == .held {
        return far.hold(.publish(publication), of: session, channel)
      }
      if let node = route.elsewhere { return far.publish(session, channel, publication, to: node) }
      far.requests.add(1 + publication.more.count, to: channel.id.slot, from: far.own)
    }
    let to = owner(of: channel.id)
    session.knownTo(to)
    if to == index {
      receivePublish(session.id, session.principal, session.kind, channel, publication)
      runEffects()
    } else {
      outbox[to].append(
        .request(session.id, session.principal, session.kind, channel, .publish(publication)))
    }
  }

  /// Gives the engine a publish for one of this shard's channels.
  @inline(__always) func receivePublish(
    _ session: SessionID, _ principal: Principal, _ kind: SessionKind, _ channel: ChannelRef,
    _ publication: Publication
  ) {
    if channel.family != .skytale { slim.attach(channel) }
    meter(principal.payer(in: channel.tenant))
    var publication = publication
    publication.durability = max(publication.durability, leastDurability)
    engine.receivePublish(
      session, kind: kind, principal: principal, channel: channel, publication, at: loop.now)
  }

  func subscribe(_ session: Session, _ channel: ChannelRef, _ wanted: SubscribeRequest) {
    sendJoined()
    if let far {
      guard admits(channel) else { return session.receiveEnd(ChannelSlots.refusal) }
      let route = far.route(of: channel.id, for: session.id)
      if route == .held { return far.hold(.subscribe(wanted), of: session, channel) }
      if let node = route.elsewhere { return far.subscribe(session, channel, wanted, to: node) }
    }
    let to = owner(of: channel.id)
    session.knownTo(to)
    if to == index {
      receiveSubscribe(session.id, session.principal, session.kind, channel, wanted)
      runEffects()
    } else {
      outbox[to].append(
        .request(session.id, session.principal, session.kind, channel, .subscribe(wanted)))
    }
  }

  func unsubscribe(_ session: Session, _ channel: ChannelRef) {
    sendJoined()
    if let far {
      switch far.route(of: channel.id, for: session.id) {
      case .here: break
      case .held: return far.hold(.unsubscribe, of: session, channel)
      case .node, .nobody: return far.unsubscribe(session, channel)
      }
    }
    let to = owner(of: channel.id)
    if to == index {
      engine.receiveUnsubscribe(session.id, channel: channel, at: loop.now)
      runEffects()
    } else {
      outbox[to].append(
        .request(session.id, session.principal, session.kind, channel, .unsubscribe))
    }
  }

  func credit(_ session: SessionID, bytes: Int, to shard: Int) {
    if shard == index {
      engine.receiveCredit(session, bytes: bytes, at: loop.now)
      runEffects()
    } else {
      outbox[shard].append(.credit(session, bytes: bytes))
    }
  }

  func closed(_ session: Session) {
    sendJoined()
    session.hasEnded = true
    // The ended session keeps its place: another one there would be taken for it, when its held
    // requests go on.
    if let far, far.holds(session) { return }
    sessions.remove(session.id)
    session.forEachKnownShard { to in
      if to == index {
        engine.receiveClose(session.id, at: loop.now)
      } else {
        outbox[to].append(.closed(session.id))
      }
    }
    far?.close(session.id)
    runEffects()
  }

  func receiveSubscribe(
    _ session: SessionID, _ principal: Principal, _ kind: SessionKind, _ channel: ChannelRef,
    _ wanted: SubscribeRequest
  ) {
    engine.receiveSubscribe(
      session, kind: kind, principal: principal, channel: channel, start: wanted.start,
      follow: wanted.follow, limit: wanted.limit, token: wanted.token, at: loop.now)
  }

  /// Erases a channel of this shard; `done` is called on this loop.
  package func delete(
    _ channel: ChannelRef, lastRecord: RecordHash? = nil, _ done: @escaping (Fault?) -> Void
  ) {
    guard admits(channel) else { return done(ChannelSlots.refusal) }
    let token = nextDeletion
    nextDeletion += 1
    deletions[token] = done
    engine.receiveDelete(channel, token: token, lastRecord: lastRecord, at: loop.now)
    runEffects()
  }

  // MARK: the turn

  /// The loop's last step before it flushes its connections. Loop 0 has the links.
  func turnEnds() {
    if index == 0, let far { far.links.endTurn(self) } else { endTurn() }
  }

  /// Seals what gathered, sends the mail.
  func endTurn() {
    sendJoined()
    slim.endTurn()
    queues.endTurn()
    engine.endTurn(at: loop.now)
    runEffects()
    // Streams that went on meanwhile have published: the next turn comes at once.
    if joined != nil || queues.hasWork { loop.post {} }
    tellTaken()
    reportGrowth()
    if counts.publishedBytes &- checkedBytes > NodeLimits.quotaCheckBytes { askForQuotaCheck() }
    // With a third loop: a stream that hears that a message of its own is written sends the next one from there, and
    // that must find the first one delivered. So messages leave before any mail.
    if outbox.count > 2 {
      for to in slimOutbox.indices where !slimOutbox[to].isEmpty { hand([], to: to) }
    }
    for to in outbox.indices where !outbox[to].isEmpty || !slimOutbox[to].isEmpty {
      let mail = outbox[to]
      outbox[to] = []
      outbox[to].reserveCapacity(min(mail.count, 256))
      hand(mail, to: to)
    }
    if let far {
      slim.handToNodes(far.links)
      takeGathered()
      far.endTurn(&linkOutbox)
    }
    // Sessions are let go last: the steps before may still hold one of them unretained.
    sessions.endTurn()
  }

  /// Tells loops that their SLIM messages are dealt with: by mail that goes there anyway, or once there are so many that their
  /// senders might have to wait.
  private func tellTaken() {
    for to in slimTaken.indices where slimTaken[to] > 0 {
      guard
        slimTaken[to] > Limits.slimMailBytes / 4 || !outbox[to].isEmpty || !slimOutbox[to].isEmpty
      else { continue }
      outbox[to].append(.slimTaken(bytes: slimTaken[to]))
      slimTaken[to] = 0
    }
  }

  /// Mail for another loop, and the messages gathered for it.
  private func hand(_ mail: [Mail], to: Int) {
    let messages = slimOutbox[to]
    slimOutbox[to] = []
    if !messages.isEmpty { slimOutbox[to].reserveCapacity(min(messages.count, 256)) }
    let other = plane.shards[to]
    let sender = index
    other.loop.post { other.receive(mail, messages, from: sender) }
  }

  package func runEffects() {
    // Effects that an effect brings about inside the engine come after those at hand.
    if isRunningEffects { return }
    isRunningEffects = true
    while !engine.effects.isEmpty {
      engine.drainEffects(into: &effects)
      for at in effects.indices {
        // Taken out, not copied: a copy counts references.
        var effect = Effect.wake(.distantFuture)
        swap(&effect, &effects[at])
        run(effect)
      }
      effects.removeAll(keepingCapacity: true)
    }
    isRunningEffects = false
  }

  private func run(_ effect: Effect) {
    switch effect {
    case .deliver(let session, let channel, let delivery):
      if session.loop == index {
        deliver(session, channel, delivery, from: index)
      } else if session == SlimHub.session {
        slim.receive(delivery, of: channel)
      } else if session.isBehindLink {
        gather([session], channel, delivery)
      } else if !session.isOfQueue {
        post(.deliver(session, channel, delivery), to: session.loop)
      }
    case .deliverRuns(let session, let channel, let runs):
      if session.loop == index {
        deliver(session, channel, runs, from: index)
      } else if session == SlimHub.session {
        slim.receive(runs, of: channel)
      } else if !session.isOfQueue {
        post(.deliverRuns(session, channel, runs), to: session.loop)
      }
    case .deliverFar(let sessions, let channel, let delivery):
      gather(sessions, channel, delivery)
    case .event(let session, let event):
      pass(event, to: session)
    case .write(let ticket, let set, let synced):
      write(ticket, set, synced: synced)
    case .load(let channel):
      load(channel)
    case .read(let ticket, let channel, let from, let limitBytes):
      read(ticket, channel, from: from, limitBytes: limitBytes)
    case .seekBefore(let ticket, let key, let prefix):
      seek(ticket, key: key, prefix: prefix)
    case .sendAhead(let ticket, let channel, let session, let frame):
      sendAhead(ticket, frame, of: session, to: channel)
    case .deleted(let channel, let token, let fault):
      if fault == nil, let name = QueueName(log: channel.name) {
        queues.receiveDeletion(of: name)
        engine.forgetLog(channel.id)
      }
      deletions.removeValue(forKey: token)?(fault)
      if fault == nil { channels.removeValue(forKey: ExactText(channel.name)) }
    case .wake(let at):
      wake(at)
    case .note(let note):
      receive(note)
    }
  }

  @inline(__always) private func pass(_ event: SessionEvent<ChannelRef>, to session: SessionID) {
    if session.isOfQueue { return queues.receive(event, of: session) }
    if case .answer(_, _, _, let outcome) = event { count(outcome) }
    if case .written(let count) = event { counts.answersAccepted &+= count }
    if session.loop == index {
      sessions.find(session)?.receive(event, from: index)
    } else if session != SlimHub.session {
      post(.event(session, event, source: index), to: session.loop)
    } else if case .subscribed(let channel, _, _, .some) = event {
      slim.receiveNotFollowed(channel)
    } else if case .end(let fault) = event {
      slim.receiveEnd(fault)
    }
  }

  private func wake(_ at: Instant) {
    guard at < wakeAt else { return }
    wakeAt = at
    let now = loop.now.monotonic
    let delay = at > now ? at - now : Interval(nanoseconds: 0)
    loop.schedule(after: delay) { [self] in
      guard wakeAt <= loop.now.monotonic else { return }
      wakeAt = .distantFuture
      // A publish must not follow the end of its session.
      sendJoined()
      engine.receiveTick(at: loop.now)
      runEffects()
    }
  }

  // MARK: policy

  /// Slows an over-quota tenant's stream to a few messages a second; it is never dropped.
  func brake(_ session: Session) {
    guard session.isOverQuota else { return }
    session.pause(by: Session.quotaPause)
    let id = session.id
    loop.schedule(after: .milliseconds(NodeLimits.overQuotaPauseMilliseconds)) { [self] in
      sessions.find(id)?.resume(by: Session.quotaPause)
    }
  }

  private func askForQuotaCheck() {
    checkedBytes = counts.publishedBytes
    node.loops[0].post { [self] in plane.accounts.checkQuotasEarly() }
  }

  package func endSessions(_ fault: Fault, where matches: (Principal) -> Bool) {
    var found: [Session] = []
    sessions.forEach { if matches($0.principal) { found.append($0) } }
    for session in found {
      // A publish that waits for a slot must not write into a channel that is erased meanwhile.
      if ended.containsTenant(of: session.principal) {
        session.receiveEnd(fault)
      } else {
        session.end(fault)
      }
    }
  }

  /// Remembers the tenant whose usage is to be reported.
  @inline(__always) package func meter(_ tenant: TenantID) { usageMeter.note(tenant) }

  // MARK: the end

  /// The store is about to close, or closed: SLIM is relayed without it until the successor serves.
  @LoopBound package private(set) var isSealed: Bool

  package func seal() {
    isSealed = true
    slim.seal()
    queues.seal()
  }

  package func retireSessions(finally: Bool) { sessions.forEach { $0.retire(finally: finally) } }

  /// True when no data read from agents waits here to be written.
  package var isQuiet: Bool {
    joined == nil && writesUnderWay == 0 && engine.counters.pendingBytes == 0 && slim.parting == 0
      && outbox.allSatisfy(\.isEmpty) && slimOutbox.allSatisfy(\.isEmpty) && linkOutbox.isEmpty
      && !hasGathered
  }
}
