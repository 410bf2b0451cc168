import BaseCrypto
import Engine
package import Grpc
import Http
package import Link
package import LinkMail
package import NodeCore
package import PeerRpc
package import Tls

/// The links to all other nodes, on loop 0: mail of this node's shards goes out over them, and what comes in is handed to
/// the shards at the end of the turn. Public methods that say so may be called from any thread.
package final class LinkHost: @unchecked Sendable {
  static let path = "/posthouse.cluster.v1.Cluster/Link"
  /// The ids of proxies have this number, plus the index of the link, in place of a loop.
  package static let firstLoop = SessionID.firstLinkLoop

  enum PeerEvent: Sendable {
    case up, down
    /// The state shared with the peer (sessions, channel numbers, unanswered requests) is void: the
    /// peer is another process, or one end had given the other up.
    case forgotten
    case unreachable
    case congested(Bool)
  }

  let node: NodeContext
  /// The node ends its loops before this goes, and all of this runs there.
  @safe unowned(unsafe) let plane: DataPlaneHost
  let own: NodeID
  let incarnation: UInt64
  let settings: LinkSession<LinkMail>.Settings
  package let loop: EventLoop
  let tls: ClusterTlsContext
  private let news: NewsBoard
  /// Where the peers listen, for all loops.
  let endpoints = Guarded<[NodeID: Endpoint]>([:])
  /// The peers that this node hears, for all loops.
  let contact = Guarded(PeerContact())
  /// The shortest round trips that the membership protocol has measured.
  package let roundTrips = Guarded<[NodeID: Interval]>([:])
  /// The links by index; the first is this node itself. A peer that was removed keeps its place.
  @LoopBound package private(set) var links: [NodeLink]
  @LoopBound private var byNode: [NodeID: NodeLink]
  /// Other nodes' requests that wait for slots on their way.
  @LoopBound var heldMail: [UInt16: HeldLinkMail]
  /// Mail for each shard, until the turn ends: requests of other nodes' sessions, and answers to
  /// its own.
  var inbox: [[Mail]]
  var farInbox: [[FarInput]]
  var hasInput = false
  var writer = ByteWriter()
  var numbers = ChannelNumbers()
  /// SLIM between this node and the others. On loop 0.
  private(set) var slim: LinkSlim!
  private var effects: [(NodeLink, LinkEffect<LinkMail>)] = []
  /// Memory for the effects of a link session, between two calls.
  private var spare: [LinkEffect<LinkMail>] = []
  private var isRunning = false
  private var isTicking = false
  private var watchedAt = Instant.zero
  private var isOver = false
  /// Nodes that called and are none of the cluster's.
  private(set) var strangers = 0

  /// Called on loop 0. Set before the first peer.
  var onState: ((NodeID, LinkSession<LinkMail>.State) -> Void)?
  /// A shard has heard of a newer map than it has, and wants it.
  var onWantMap: ((_ after: UInt64) -> Void)?
  var onPeer: ((NodeID, PeerEvent) -> Void)?

  /// Attaches itself to the node's shards. Not from a loop; before the node serves. `incarnation`: larger than that of
  /// any earlier process of this node.
  package init(
    plane: DataPlaneHost, own: NodeID, incarnation: UInt64, tls: ClusterTlsContext,
    news: NewsBoard = NewsBoard(isWan: false),
    settings: LinkSession<LinkMail>.Settings = LinkHost.linkSettings
  ) {
    self.plane = plane
    node = plane.node
    self.own = own
    self.incarnation = incarnation
    self.tls = tls
    self.news = news
    self.settings = settings
    loop = node.loops[0]
    inbox = Array(repeating: [], count: node.shardCount)
    farInbox = Array(repeating: [], count: node.shardCount)
    let home = NodeLink(
      index: 0, shards: node.shardCount, peer: own, isOwn: true, at: .zero)
    _links = LoopBound([home], on: loop)
    _byNode = LoopBound([own: home], on: loop)
    _heldMail = LoopBound([:], on: loop)
    slim = LinkSlim(self)
    for shard in plane.shards {
      let writer = Random.uint64()
      _ = shard.loop.call { shard.far = ShardFar(shard, self, writer: writer) }
    }
    _ = loop.call { self.slim.open() }
  }

  static var linkSettings: LinkSession<LinkMail>.Settings {
    var settings = LinkSession<LinkMail>.Settings()
    settings.versions = LinkFrame.versions
    return settings
  }

  private static let limits = GrpcLimits(messageBytes: Limits.messageBytes + Limits.linkHeadBytes)

  /// Serves the calls of peers with smaller ids. The server has loop 0 only, and mutual TLS of the cluster.
  package func register(on server: GrpcServer) {
    server.register(Self.path, limits: Self.limits) { [self] call in accept(call) }
    server.register(QueueTrunk.path, limits: QueuePipe.limits) { [self] call in
      TrunkPeerStream(call, on: plane.shards[0], of: self)
    }
    server.register(QueuePipe.path, limits: QueuePipe.limits) { [self] call in
      QueuePeerStream(call, on: plane.shards[0], of: self)
    }
  }

  // MARK: peers

  /// From any thread: a node of this cluster, and where it listens, by a numeric address.
  package func setPeer(_ id: NodeID, name: String, endpoint: Endpoint) {
    if id == own || id == .none { return }
    endpoints.change { $0[id] = endpoint }
    loop.post { [self] in
      guard let link = link(to: id) else { return }
      let isNew = link.endpoint != endpoint
      link.name = name
      link.endpoint = endpoint
      link.isPeer = true
      if isNew {
        plane.eachShard { $0.queueForwarder.receiveRouteChange() }
        link.client?.close()
        link.client = nil
      }
      registerMetrics(of: link)
    }
  }

  /// From any thread: the node is none of the cluster's any more.
  package func removePeer(_ id: NodeID) {
    endpoints.change { $0[id] = nil }
    loop.post { [self] in
      guard let link = byNode[id], !link.isOwn else { return }
      link.isPeer = false
      link.endpoint = nil
      abandon(link)
      link.client?.close()
      link.client = nil
    }
  }

  /// The link to a node, made when something is first sent there, or when it first calls. nil:
  /// there are too many.
  func link(to id: NodeID) -> NodeLink? {
    if let known = byNode[id] { return known }
    guard links.count < Limits.links else {
      node.log.error("too many nodes for links", ["node": .of(id)])
      return nil
    }
    let link = NodeLink(
      index: links.count, shards: node.shardCount, peer: id, isOwn: false, at: now)
    link.name = id.description
    links.append(link)
    byNode[id] = link
    var made: [LinkEffect<LinkMail>] = []
    link.session = LinkSession(
      me: own, peer: id, incarnation: incarnation, settings: settings, at: now, into: &made)
    run(link, &made)
    watch()
    return link
  }

  /// The version of the link to a node; 0: it has not been up.
  package func version(of id: NodeID) -> UInt32 { byNode[id]?.version ?? 0 }

  package var now: Instant { loop.now.monotonic }

  /// Loop 0's sessions that use other nodes' channels.
  package var home: ShardFar { plane.shards[0].far! }
  /// Where requests go that this loop hears of. On loop 0.
  package var routes: SlotRoutes { home.routes }

  /// From any thread. Older maps than the last are not looked at.
  package func receive(map next: RingMap) {
    loop.post { [self] in
      if routes.revision >= next.revision, routes.map != nil { return }
      home.receive(next)
      for shard in plane.shards.dropFirst() { shard.loop.post { shard.far?.receive(next) } }
    }
  }

  package func askForMap(after revision: UInt64) { loop.post { [self] in onWantMap?(revision) } }

  /// From any thread: the node ends; links close and are not made again.
  package func stop() {
    loop.post { [self] in
      isOver = true
      for link in links {
        link.stream?.close()
        link.stream = nil
        link.client?.close()
        link.client = nil
      }
    }
  }

  // MARK: sending

  /// Sends mail to the peer's host, on loop 0. Mail that cannot be sent is dropped: then the event
  /// `forgotten` says, before or after, that the state shared with the peer is void.
  func send(_ mail: LinkMail, to peer: NodeID) {
    guard let link = byNode[peer], !link.isOwn else { return }
    _ = enqueue(mail, on: link)
  }

  /// Gives mail to the link's session. Publishes are taken only up to the queue's bound; all else is bounded
  /// by what sessions are owed, and when even that is far too much, the state shared with the peer
  /// is void and begins anew.
  func number(
    _ mail: LinkMail, isEssential: Bool, on link: NodeLink
  ) -> LinkSession<LinkMail>.Admission {
    if link.isOwn {
      receive(mail, on: link)
      return .taken
    }
    var made: [LinkEffect<LinkMail>] = []
    swap(&made, &spare)
    let admission =
      link.session?.enqueue(mail, bytes: mail.cost, isEssential: isEssential, into: &made)
      ?? .unreachable
    run(link, &made)
    made.removeAll(keepingCapacity: made.count <= 4_096)
    swap(&made, &spare)
    if admission == .full, isEssential {
      node.log.error("link gives up: far too much waits", ["peer": .of(link.name)])
      abandon(link)
    }
    return admission
  }

  func abandon(_ link: NodeLink) {
    var made: [LinkEffect<LinkMail>] = []
    link.session?.abandon(at: now, into: &made)
    run(link, &made)
  }

  // MARK: effects of link sessions

  private func run(_ link: NodeLink, _ made: inout [LinkEffect<LinkMail>]) {
    // Effects that one of these brings about come after those at hand: sequences leave in order.
    if isRunning {
      for effect in made { effects.append((link, effect)) }
      return
    }
    isRunning = true
    for at in made.indices {
      // Taken out, not copied: a copy counts references.
      var effect = LinkEffect<LinkMail>.acknowledge(0)
      swap(&effect, &made[at])
      perform(effect, link)
    }
    var at = 0
    while at < effects.count {
      let (link, effect) = effects[at]
      at += 1
      perform(effect, link)
    }
    effects.removeAll(keepingCapacity: at <= 4_096)
    isRunning = false
  }

  private func perform(_ effect: LinkEffect<LinkMail>, _ link: NodeLink) {
    switch effect {
    case .connect: connect(link)
    case .hello(let hello): link.stream?.send(.hello(hello))
    case .send(let sequence, let mail): send(sequence, mail, on: link)
    case .acknowledge(let upTo):
      link.confirmed = upTo
      link.stream?.send(.acknowledged(upTo))
    case .deliver(let mail): receive(mail, on: link)
    case .disconnect(let why): disconnect(link, why)
    case .up(let version):
      link.confirmed = 0
      link.version = version
      link.refusal = ""
      link.since = now
      node.log.info("link up", ["peer": .of(link.name), "version": .of(version)])
      tell(link, .up)
    case .down:
      link.since = now
      node.log.warn("link down", ["peer": .of(link.name)])
      tell(link, .down)
    case .forgotten(let items):
      slim.lost(items)
      void(link) { .forgotten(link.peer, generation: $0) }
      tell(link, .forgotten)
    case .unreachable(let items):
      if link.isPeer {
        node.log.error(
          "node out of reach", ["peer": .of(link.name), "waiting": .of(items.count)])
      }
      slim.lost(items)
      void(link) { .unreachable(link.peer, generation: $0) }
      tell(link, .unreachable)
    case .congested(let isCongested):
      link.isCongested = isCongested
      tellShards(.congested(link.peer, isCongested))
      tell(link, .congested(isCongested))
    case .wake(let at): wake(link, at)
    }
  }

  private func tell(_ link: NodeLink, _ event: PeerEvent) {
    slim.receive(event, on: link)
    onPeer?(link.peer, event)
    if let state = link.session?.state { onState?(link.peer, state) }
  }

  func tellShards(_ input: FarInput) {
    for index in farInbox.indices { farInbox[index].append(input) }
    hasInput = true
  }

  /// Voids the state shared with the peer.
  private func void(_ link: NodeLink, _ input: (UInt32) -> FarInput) {
    link.generation &+= 1
    link.answers = nil
    link.refused = []
    link.introduced = [:]
    link.assembly = MailAssembly()
    slim.lost(link.turns.takeAll())
    closeProxies(of: link)
    tellShards(input(link.generation))
  }

  // Timers hold the object they are for: a weak reference, once made, slows down every count of the
  // references to it, and a loop that ends lets go of its timers.

  private func wake(_ link: NodeLink, _ at: Instant) {
    let delay = at > now ? at - now : Interval(nanoseconds: 0)
    loop.schedule(after: delay) { [self] in
      guard !isOver else { return }
      var made: [LinkEffect<LinkMail>] = []
      link.session?.receiveTick(at: now, into: &made)
      run(link, &made)
    }
  }

  // MARK: connections

  private func connect(_ link: NodeLink) {
    guard let endpoint = link.endpoint, !isOver else { return fail(link) }
    // In a hot restart, each call of the former process would replace the link of its successor.
    if plane.shards.first?.isSealed == true { return fail(link) }
    let tls = tls
    let peer = link.peer
    var http = Http2Settings.betweenNodes
    // Later than the words of a link that rests.
    if news.isWan { http.keepalive = .milliseconds(Limits.linkSilenceMilliseconds * 3 / 4) }
    let client =
      link.client
      ?? GrpcClient(
        loop: loop, endpoint: endpoint, tls: { _ in tls.makeClientWire(expecting: peer) },
        settings: http)
    link.client = client
    let stream = LinkStream(self, link)
    link.stream = stream
    stream.calls(client.call(Self.path, limits: Self.limits, stream))
    let isUnanswered: () -> Bool = { link.stream === stream && !stream.isOpen }
    client.wait(settings.greeting, while: isUnanswered) { [self] in
      drop(stream, "no answer to the call")
    }
  }

  /// A connection has ended on which something was `heard` last then; nil: there was nobody to call yet.
  private func fail(_ link: NodeLink, heard: Instant? = nil) {
    var made: [LinkEffect<LinkMail>] = []
    link.session?.receiveDisconnected(at: now, heard: heard, into: &made)
    run(link, &made)
  }

  private func accept(_ call: GrpcCall) -> (any GrpcHandler)? {
    guard let peer = call.peerNode, !isOver else {
      call.refuse(.unauthenticated, "links are between nodes of a cluster")
      return nil
    }
    let isKnown =
      byNode[peer.node]?.isPeer == true
      || routes.map?.node(peer.node).map { $0.state != .gone } == true
    guard isKnown, peer.node < own, let link = link(to: peer.node) else {
      strangers &+= 1
      node.log.warn(
        "link refused: not a node of this cluster's map, or one that is to be called",
        ["peer": .of(peer.description)])
      call.refuse(.permissionDenied, "node \(peer.node) is not expected to call node \(own)")
      return nil
    }
    link.stream?.close()
    let stream = LinkStream(self, link, serving: call)
    link.stream = stream
    receiveConnected(stream)
    return stream
  }

  func receiveConnected(_ stream: LinkStream) {
    let link = stream.link
    guard link.stream === stream else { return stream.close() }
    var made: [LinkEffect<LinkMail>] = []
    link.session?.receiveConnected(at: now, into: &made)
    run(link, &made)
  }

  func receiveDisconnected(_ stream: LinkStream, _ why: String) {
    let link = stream.link
    guard link.stream === stream else { return }
    link.stream = nil
    if link.refusal != why, !isOver {
      link.refusal = why
      node.log.warn("link connection closed", ["peer": .of(link.name), "why": .of(why)])
    }
    fail(link, heard: lastWord(on: stream))
  }

  /// Ends a connection from this side.
  private func drop(_ stream: LinkStream, _ why: String) {
    stream.close()
    if stream.link.stream === stream { stream.link.client?.close() }
    receiveDisconnected(stream, why)
  }

  /// Ends the connection because the link session says so; it has counted that.
  private func disconnect(_ link: NodeLink, _ why: Link.LinkRefusal?) {
    if let why {
      node.log.warn("link refused", ["peer": .of(link.name), "why": .of("\(why)")])
    }
    guard let stream = link.stream else { return }
    link.stream = nil
    stream.close()
    if why == .silent { link.client?.closeUnlessSlow() } else { link.client?.close() }
  }

  // MARK: receiving

  func receive(_ bytes: UnsafeRawBufferPointer, on stream: LinkStream) {
    let link = stream.link
    guard link.stream === stream else { return }
    link.traffic.framesReceived &+= 1
    link.traffic.bytesReceived &+= bytes.count
    let frame: LinkFrame
    do {
      frame = try unsafe LinkFrame(bytes)
    } catch {
      link.traffic.malformed &+= 1
      return drop(stream, "a frame that cannot be read: \(error)")
    }
    var made: [LinkEffect<LinkMail>] = []
    swap(&made, &spare)
    switch consume frame {
    case .hello(let hello): link.session?.receive(hello, at: now, into: &made)
    case .mail(let sequence, let mail):
      link.session?.receive(sequence: sequence, mail, at: now, into: &made)
    case .mails(let first, let mails):
      link.session?.receive(first: first, mails, at: now, into: &made)
    case .acknowledged(let upTo):
      link.session?.receive(acknowledged: upTo, at: now, into: &made)
    }
    link.hasHeard = true
    run(link, &made)
    made.removeAll(keepingCapacity: made.count <= 4_096)
    swap(&made, &spare)
  }

  // MARK: the turn

  /// The end of a turn of loop 0, with its shard's.
  func endTurn(_ shard: Shard) {
    // Before other mail: a session's own cursor begins with mail, and what came earlier came this way.
    slim.handOut()
    var rounds = 0
    repeat {
      if hasInput { handOut(shard) }
      shard.endTurn()
      rounds += 1
    } while hasInput && rounds < 4
    if hasInput { loop.post {} }
    for link in links {
      if link.isDue { flushAnswers(link) }
      if link.hasHeard && !link.isHeld { confirm(link) }
      link.isDue = false
      takeTurns(on: link)
      link.stream?.flush()
    }
  }

  /// Confirms the mail that came, if it is much or has waited.
  private func confirm(_ link: NodeLink) {
    var made: [LinkEffect<LinkMail>] = []
    guard link.session?.endTurn(isDue: link.isDue, into: &made) != false else {
      return dueSoon(link)
    }
    link.hasHeard = false
    run(link, &made)
  }

  /// Answers that nobody waits for leave with others, when they are many, or in a moment.
  func answersGathered(_ link: NodeLink) {
    guard let run = link.answers else { return }
    if run.isQuiet, run.count < Limits.linkQuietAnswers {
      dueSoon(link)
    } else {
      flushAnswers(link)
    }
  }

  private func dueSoon(_ link: NodeLink) {
    if link.isDueSoon { return }
    link.isDueSoon = true
    loop.schedule(after: .milliseconds(Limits.linkDueMilliseconds)) {
      link.isDueSoon = false
      link.isDue = true
    }
  }

  private func handOut(_ home: Shard) {
    hasInput = false
    for shard in plane.shards {
      let mail = inbox[shard.index]
      let inputs = farInbox[shard.index]
      if mail.isEmpty, inputs.isEmpty { continue }
      inbox[shard.index] = []
      farInbox[shard.index] = []
      // The next turn mostly brings as much mail.
      inbox[shard.index].reserveCapacity(min(mail.count, 256))
      farInbox[shard.index].reserveCapacity(min(inputs.count, 256))
      if shard === home {
        hand(mail, inputs, to: shard)
      } else {
        shard.loop.post { [self] in hand(mail, inputs, to: shard) }
      }
    }
  }

  private func hand(_ mail: [Mail], _ inputs: [FarInput], to shard: Shard) {
    if !mail.isEmpty { shard.receive(mail, [], from: Self.firstLoop) }
    if !inputs.isEmpty { shard.far?.receive(inputs) }
  }

  // MARK: silence

  /// Twice a second: sends something on links that were still for a second, and ends connections on
  /// which nothing comes. The timeout for what waits for a peer counts from the peer's last word:
  /// so a word comes often.
  private func watch() {
    if exchange(&isTicking, with: true) { return }
    watchedAt = now
    loop.schedule(after: .milliseconds(Limits.linkSilenceMilliseconds / 16)) { [self] in
      guard !isOver else { return }
      isTicking = false
      let silence = Interval.milliseconds(Limits.linkSilenceMilliseconds)
      // After a standstill of this loop, mail that others sent meanwhile is still to be read.
      let wasStalled = now - watchedAt > .milliseconds(Limits.linkSilenceMilliseconds / 4)
      for link in links {
        guard let stream = link.stream, stream.isOpen, link.session?.isUp == true else { continue }
        if wasStalled { stream.excuseSilence() }
        stream.noteArrivals()
        link.flow.receive(total: tls.flow(to: link.peer).counts, at: now)
        // A far peer that answers this node's heartbeats hears these instead.
        let hearsHeartbeats = news.isFar(link.peer) && news.answeredAt(link.peer) != nil
        let pause = Limits.linkSilenceMilliseconds / (hearsHeartbeats ? 2 : 8)
        if now - stream.lastHeard > silence {
          drop(stream, "nothing was heard for \(Limits.linkSilenceMilliseconds) ms")
        } else if now - stream.lastSaid >= .milliseconds(pause) {
          stream.send(.acknowledged(link.confirmed))
        }
      }
      publishContact()
      watch()
    }
  }

  /// The peer's last sign of life. Its heartbeats count only for as long as a link that works may rest.
  private func lastWord(on stream: LinkStream) -> Instant {
    let rest = stream.lastHeard + .milliseconds(Limits.linkSilenceMilliseconds / 2)
    return max(stream.lastHeard, min(news.heardAt(stream.link.peer), rest, now))
  }

  private func publishContact() {
    let peers = links.filter { $0.isPeer && !$0.isOwn }
    let silent = peers.filter { link in
      let heard = link.session?.isUp == true ? link.stream.map(lastWord) : nil
      return heard.map { now - $0 > PeerContact.timeout } ?? true
    }
    let unlinked = silent.filter { $0.session?.isUp != true }
    let lost = unlinked.filter { now - $0.since > PeerContact.lossTimeout }
    let down = Set(unlinked.map(\.peer))
    let hasChanged = down != contact.value.down
    contact.value = PeerContact(
      peerCount: peers.count, silent: Set(silent.map(\.peer)), down: down,
      lost: Set(lost.map(\.peer)))
    node.hearsQuorum.value = 2 * silent.count <= peers.count
    if hasChanged { plane.eachShard { $0.queueForwarder.receiveRouteChange() } }
  }
}
