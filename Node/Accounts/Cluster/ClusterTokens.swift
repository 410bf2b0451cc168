import BaseCrypto
import ClusterMessages
import ControlPlane
import DataPlane
import Digest
package import NodeCore
import Ownership
import PeerRpc
package import Token
import TrustMessages

/// The token API of a node that is one of several. A tenant's accounts are on the node that owns
/// its slot, which decides; any node answers any call, by asking that one. A credential goes to its
/// own tenant's node and no further: another tenant's node gets the facts on the caller that it
/// needs (`ProvenCaller`) in its place. Everything on loop 0.
///
/// No request is forwarded twice: a node that is not the owner answers with the revision of its map. While a tenant's node is
/// down, that tenant's calls get 503, and so does an operator's list of all tenants unless it is `partial`. Open streams stay
/// open. A new stream is accepted if its JWT was issued in the last 300 s, and otherwise gets `unavailable`.
package final class ClusterTokens: ClusterAccounts, @unchecked Sendable {
  typealias Reply = TokenHost.Reply
  unowned let tokenHost: TokenHost
  let node: NodeContext
  let plane: DataPlaneHost
  let host: ClusterHost
  let loop: EventLoop

  /// Calls that are parked at other nodes.
  let parked = ForwardedWaits()

  /// Each part is set once, in `init`.
  private(set) var revocations: RevocationLogHost!
  private(set) var admission: AdmissionHost!
  private(set) var grantRows: GrantReplicas!
  private(set) var history: RevocationHistory!
  package private(set) var recovery: RevocationRecovery!
  private(set) var holds: AccountHolds!
  private(set) var usage: UsageReporter!
  package private(set) var signing: SigningKeyHost!
  private(set) lazy var rights: RightsExchange = RightsExchange(self)
  private(set) lazy var review = LossReviewHost(self)
  private(set) lazy var relocations: RelocationSource = RelocationSource(self)
  private(set) lazy var substitutes: SubstituteHost = SubstituteHost(self)

  init(_ tokenHost: TokenHost, _ host: ClusterHost) {
    self.tokenHost = tokenHost
    node = tokenHost.node
    plane = tokenHost.plane
    self.host = host
    loop = tokenHost.loop
    revocations = RevocationLogHost(self)
    admission = AdmissionHost(self)
    grantRows = GrantReplicas(self)
    history = RevocationHistory(self)
    recovery = RevocationRecovery(self)
    holds = AccountHolds(self)
    usage = UsageReporter(self)
    signing = SigningKeyHost(self)
    hasKeys.value = node.signing.value.edition > 0
  }

  /// Before the node listens for others.
  func begin() throws(Fault) {
    try grantRows.readGrants()
    try usage.readUsage()
    try history.recallRevoked()
    serve(.ended) { $0.history.serve($2, from: $1, $3) }
    serve(BinaryCall(ClusterService.confirmRevocations)) { tokens, _, _, reply in
      tokens.tokenHost.losses.confirmHere { reply($0.map { .failure($0) } ?? .success([])) }
    }
    rights.serve()
    relocations.serve()
    substitutes.serve()
    serve(.token) { $0.serveToken($2, from: $1, $3) }
    for wire in RevocationWire.allCases {
      serve(wire.readMethod) { $0.revocations.serveLog($2, wire, from: $1, $3) }
      serve(wire.pushMethod) { $0.revocations.receivePush($2, wire, from: $1, $3) }
    }
    serve(.usage) { $0.usage.serveUsage($2, $3) }
    serve(.keys) { $0.signing.serveKeys($2, from: $1, $3) }
    for feature in Feature.allCases {
      serve(BinaryCall(feature.method)) { _, _, _, reply in reply(.success([])) }
    }
    serve(BinaryCall(ClusterService.keysChanged)) { tokens, from, _, reply in
      reply(.success([]))
      tokens.signing.fetchKeys(announcedBy: from)
    }
    serve(.rotateKey) { tokens, _, words, reply in
      tokens.signing.rotate(sparing: words == [1]) { result in reply(result.map { Array($0.utf8) })
      }
    }
    let loop = loop
    host.observers.append { [unowned self] map in
      loop.post { [self] in
        admission.receive(map)
        revocations.receive(map)
      }
    }
    loop.post { [self] in
      review.setAwaitingElection(plane.awaitingElection.value)
      tick()
    }
  }

  /// A node that has bootstrapped by mistake gets calls from nodes of another cluster. It refuses them, as they would take its
  /// signing keys and its empty revocation log for their cluster's.
  func serve(
    _ method: BinaryCall,
    _ answer:
      @escaping @Sendable (ClusterTokens, NodeID, [UInt8], @escaping ClusterCalls.Reply) -> Void
  ) {
    host.calls.serve(method) { [unowned self] from, request, reply in
      // The call may have waited behind its sender's eviction, and the answer may have the new signing key.
      guard host.admits(from) else {
        return reply(.failure(Fault(.forbidden, "node \(from) is not in the roster")))
      }
      if map.version == 0 || map.node(from) != nil { return answer(self, from, request, reply) }
      host.loop.post { [self] in
        guard host.bootstrap.isStranger(from) else {
          return loop.post { [self] in answer(self, from, request, reply) }
        }
        reply(.failure(Fault(.unavailable, "node \(host.name) is of another cluster")))
      }
    }
  }

  // MARK: for the cluster's host

  package var hasKeys: Guarded<Bool> { signing.hasKeys }
  package var isWithheld: Bool { recovery.isWithheld }
  package func openLog() { revocations.openLog() }
  package func closeLog() { revocations.closeLog() }
  package func takeKeysBack(
    from others: [NodeID], replacing: Bool, _ done: @escaping @Sendable (Bool) -> Void
  ) {
    signing.takeKeysBack(from: others, replacing: replacing, done)
  }

  // MARK: who has what

  var map: RingMap { host.map.value }
  /// The nodes of the map but this one.
  var others: [NodeID] { map.nodes.map(\.id).filter { $0 != host.own } }
  /// The other nodes that may remember revocations.
  var witnesses: [NodeID] { map.nodes.filter { $0.id != host.own && $0.state != .gone }.map(\.id) }
  /// This node, and the others that own slots.
  private var owners: [NodeID] {
    let map = map
    return others.filter { map.load(of: $0).owned > 0 } + [host.own]
  }
  var links: LinkHost { host.links }
  func slot(of tenant: TenantID) -> UInt16 { tokenHost.homes.slot(of: tenant) }
  func owner(_ tenant: TenantID) -> NodeID { links.home.routes.owner(of: slot(of: tenant)) }
  func owns(_ tenant: TenantID) -> Bool { owner(tenant) == host.own }
  private func route(_ tenant: TenantID) -> SlotRoute {
    let route = links.home.routes.route(of: slot(of: tenant), for: .accounts)
    return route == .here && review.holds(tenant) ? .held : route
  }

  /// Whether the tenant's accounts are loaded here, and are the valid ones.
  func serves(_ tenant: TenantID) -> Bool { route(tenant) == .here && withheld == nil }

  func decidesHere(_ request: TokenRequest) -> Bool {
    if case .tenant(let tenant) = request.subject { route(tenant) == .here } else { true }
  }

  // MARK: time

  private func tick() {
    if plane.isSealed { return }
    revocations.openLogIfDue()
    revocations.reviewContests()
    for peer in others { revocations.pollLog(of: peer) }
    grantRows.retryWrites()
    grantRows.compareGrants()
    recovery.askUnheard()
    review.advance(retrying: map.nodes.map(\.id))
    admission.tick()
    recovery.spreadHighestBase()
    usage.sendReports()
    signing.tickKeys()
    // A node that has lost its slots may be stalled, and never answer.
    parked.release { tenant, peer in owner(tenant) != peer }
    // Without the signing keys nobody can be served.
    let wait = hasKeys.value ? Interval.seconds(1) : Interval.milliseconds(100)
    loop.schedule(after: wait) { [self] in tick() }
  }

  // MARK: requests

  /// Has a request decided where that is done; the reply comes on loop 0. However many nodes it takes, none of them
  /// is waited for longer than `Limits.publishHoldSeconds` after this.
  func submit(_ request: TokenRequest, _ reply: @escaping Reply) {
    loop.assertCurrent()
    let wait = TokenWait(from: loop.now.monotonic)
    switch request.subject {
    case .local: tokenHost.submitHere(request, reply)
    case .everyNode: askAll(request, wait, reply)
    case .tenant(let tenant):
      if case .grant(let channel, let org) = request.action,
        owner(TenantID(org: accountName(of: org))) != owner(tenant)
      {
        grantElsewhere(channel, org, request, of: tenant, wait, reply)
      } else if case .grantAgent = request.action {
        grantAgent(request, of: tenant, wait, reply)
      } else if let feature = Feature(requiredBy: request.action) {
        require(feature, for: request, wait) { [self] fault in
          if let fault { reply(.failure(fault)) } else { ask(request, of: tenant, wait, reply) }
        }
      } else {
        ask(request, of: tenant, wait, reply)
      }
    }
  }

  /// An operator grants a channel to a tenant of another node: that one says whether there is such a tenant.
  private func grantElsewhere(
    _ channel: String, _ org: String, _ request: TokenRequest, of tenant: TenantID,
    _ wait: TokenWait, _ reply: @escaping Reply
  ) {
    guard case .admin = request.caller else { return ask(request, of: tenant, wait, reply) }
    let account = TokenRequest(request.caller, .account(org: accountName(of: org)))
    ask(account, of: TenantID(org: accountName(of: org)), wait) { [self] found in
      if case .failure(let fault) = found { return reply(.failure(fault)) }
      let grant = TokenRequest(request.caller, .grantKnown(channel: channel, org: org))
      ask(grant, of: tenant, wait, reply)
    }
  }

  /// The guest's node says whether there is such a tenant. The channel's node checks the caller before it says so.
  private func grantAgent(
    _ request: TokenRequest, of tenant: TenantID, _ wait: TokenWait, _ reply: @escaping Reply
  ) {
    guard case .grantAgent(let channel, let org, let agent, let isAdmin, _) = request.action else {
      invariantFailure("not a grant for an agent")
    }
    let lookup = TokenRequest(.admin(actor: "cluster"), .account(org: accountName(of: org)))
    send(lookup, of: TenantID(org: accountName(of: org)), wait) { [self] found in
      if case .failure(let fault) = found, fault.code != .notFound { return reply(.failure(fault)) }
      let action = TokenAction.grantAgent(
        channel: channel, org: org, agent: agent, isAdmin: isAdmin,
        isKnown: (try? found.get()) != nil)
      ask(TokenRequest(request.caller, action), of: tenant, wait, reply)
    }
  }

  private func ask(
    _ request: TokenRequest, of tenant: TenantID, _ wait: TokenWait, _ reply: @escaping Reply
  ) {
    guard let home = request.home, owner(home) != owner(tenant) else {
      return send(request, of: tenant, wait, reply)
    }
    prove(request, home, wait) { [self] result in
      switch result {
      case .success(let proven):
        send(TokenRequest(.proven(proven), request.action), of: tenant, wait, reply)
      case .failure(let fault): reply(.failure(fault))
      }
    }
  }

  /// Asks the node of the credential's own tenant who the caller is; that node counts the call.
  func prove(
    _ request: TokenRequest, _ home: TenantID, _ wait: TokenWait,
    _ done: @escaping (Result<ProvenCaller, Fault>) -> Void
  ) {
    let proof = TokenRequest(request.caller, request.action.proof)
    send(proof, of: home, wait) { result in
      switch result {
      case .success(.proven(let proven)): done(.success(proven))
      case .success: done(.failure(Fault(.internal, "an answer of the wrong shape")))
      case .failure(let fault): done(.failure(fault))
      }
    }
  }

  /// `refusals` counts how often this request has been answered with `notOwner`.
  func send(
    _ request: TokenRequest, of tenant: TenantID, _ wait: TokenWait, refusals: Int = 0,
    _ reply: @escaping Reply
  ) {
    let to: NodeID
    switch route(tenant) {
    case .here: return decide(request, of: tenant, entry: host.own, reply)
    case .held:
      if let withheld { return reply(.failure(withheld)) }
      return holds.hold(tenant, { reply(.failure($0)) }) { [self] in
        send(request, of: tenant, wait, refusals: refusals, reply)
      }
    case .nobody:
      return reply(.failure(withheld ?? Fault(.unavailable, "no node has this tenant yet")))
    case .node(let owner): to = owner
    }
    let (asked, done) = parked.track(request, of: tenant, at: to, reply)
    var isOver = false
    func followOwner() {
      loop.schedule(after: .milliseconds(100)) { [self] in
        if isOver { return }
        if owner(tenant) == to || owner(tenant) == NodeID.none { return followOwner() }
        isOver = true
        send(request, of: tenant, wait, refusals: refusals, reply)
      }
    }
    if request.action.followsFailover { followOwner() }
    call(to, asked, wait) { [self] answer in
      guard let reply = done(), !exchange(&isOver, with: true) else { return }
      switch answer {
      case .success(.done(let result)): reply(result)
      case .success(.notOwner):
        // The map of either node may be the older one, so the same node may have to be asked again.
        guard let pause = TokenWait.pause(afterRefusals: refusals + 1) else {
          return reply(.failure(Fault(.unavailable, "the tenant moves to another node")))
        }
        loop.schedule(after: pause) { [self] in
          send(request, of: tenant, wait, refusals: refusals + 1, reply)
        }
      case .failure(let fault):
        // An older node refuses a kind of request that it does not know.
        if fault.code == .badRequest, sendOlder(request, of: tenant, wait, reply) { return }
        reply(.failure(refusal(of: request, by: to, fault) ?? unreachable(to, fault)))
      }
    }
  }

  /// Why nothing that is here is decided; nil: it is.
  private var withheld: Fault? { node.readiness.withheld.map { Fault(.unavailable, $0) } }

  private func unreachable(_ peer: NodeID, _ fault: Fault? = nil) -> Fault {
    let name = map.node(peer)?.name ?? "\(peer)"
    // The peer says itself why it decides nothing.
    if let fault, fault.code == .unavailable, !fault.detail.isEmpty { return fault }
    return Fault(.unavailable, "node \(name), which has this tenant, does not answer")
  }

  /// Asks another node once. A failure: it did not answer.
  private func call(
    _ peer: NodeID, _ request: TokenRequest, _ wait: TokenWait,
    _ done: @escaping (Result<TokenAnswer, Fault>) -> Void
  ) {
    guard let timeout = wait.timeout(request.action, at: loop.now.monotonic) else {
      return done(.failure(Fault(.deadlineExceeded)))
    }
    let bytes = TokenForward(revision: map.revision, request, readsDetails: true).encoded
    let back = LoopBound(done, on: loop)
    host.calls.call(peer, .token, bytes, timeout: timeout, on: loop) { result in
      switch result {
      case .failure(let fault): back.value(.failure(fault))
      case .success(let bytes):
        guard let answer = try? TokenAnswer(decoding: bytes) else {
          return back.value(.failure(Fault(.internal, "an answer that cannot be read")))
        }
        back.value(.success(answer))
      }
    }
  }

  // MARK: lists

  /// Every node answers for its tenants. An operator gets all or nothing; an agent's list lacks what tenants granted
  /// to it whose node does not answer.
  private func askAll(_ request: TokenRequest, _ wait: TokenWait, _ reply: @escaping Reply) {
    if let home = request.home {
      prove(request, home, wait) { [self] result in
        switch result {
        case .success(let proven):
          let request = TokenRequest(.proven(proven), request.action)
          list(request, needed: [owner(home)], wait, reply)
        case .failure(let fault): reply(.failure(fault))
        }
      }
    } else {
      list(request, needed: Set(owners), wait, reply)
    }
  }

  /// An operator's list without the nodes that do not answer, which are named. On loop 0.
  package func listReached(
    _ request: TokenRequest,
    _ reply: @escaping (Result<TokenReply, Fault>, _ silent: [NodeID]) -> Void
  ) {
    list(request, needed: [], TokenWait(from: loop.now.monotonic), reply)
  }

  private func list(
    _ request: TokenRequest, needed: Set<NodeID>, _ wait: TokenWait, _ reply: @escaping Reply
  ) {
    list(request, needed: needed, wait) { result, _ in reply(result) }
  }

  private func list(
    _ request: TokenRequest, needed: Set<NodeID>, _ wait: TokenWait,
    _ reply: @escaping (Result<TokenReply, Fault>, _ silent: [NodeID]) -> Void
  ) {
    typealias Part = (peer: NodeID, result: Result<TokenReply, Fault>?, missing: Fault?)
    gather(owners) { (peer, end: @escaping @Sendable (Part) -> Void) in
      let isNeeded = needed.contains(peer)
      guard peer != host.own else {
        if let fault = withheld ?? gap(in: request, by: map.revision) {
          return end((peer, nil, isNeeded ? fault : nil))
        }
        return decide(request) { [self] in end((peer, $0.map(ownOnly), nil)) }
      }
      call(peer, request, wait) { [self] answer in
        if case .success(.done(let result)) = answer { return end((peer, result, nil)) }
        end((peer, nil, isNeeded ? unreachable(peer, answer.fault) : nil))
      }
    } then: { (parts: [Part]) in
      let silent = parts.filter { $0.result == nil }.map(\.peer)
      if let fault = parts.lazy.compactMap({ $0.result?.fault ?? $0.missing }).first {
        return reply(.failure(fault), silent)
      }
      let merged = TokenLists.merge(
        parts.compactMap { try? $0.result?.get() }, limit: request.action.limit)
      reply(
        merged.map { .success($0) }
          ?? .failure(Fault(.internal, "the nodes' lists do not go together")), silent)
    }
  }

  /// Refuses a withdrawal that could miss accounts: each node must serve all slots that the asker's map gives it.
  private func gap(in request: TokenRequest, by revision: UInt64) -> Fault? {
    guard case .trust(.withdrawGrants) = request.action else { return nil }
    let isServed = (0..<UInt16(clamping: map.slotCount)).allSatisfy {
      host.byMap($0) != host.own || links.home.routes.route(of: $0, for: .accounts) == .here
    }
    return isServed && !review.blocksAccounts && revision == map.revision
      ? nil : Fault(.unavailable, "slots of node \(host.name) are moving")
  }

  /// A tenant that has moved away may have left rows behind.
  private func ownOnly(_ reply: TokenReply) -> TokenReply {
    switch reply {
    case .tenants(let list, let next): .tenants(list.filter { owns($0.id) }, next: next)
    case .channels(let list, let next):
      .channels(list.filter { owns(TenantID(org: $0.org)) }, next: next)
    default: reply
    }
  }

  // MARK: what other nodes ask

  private func serveToken(
    _ bytes: [UInt8], from peer: NodeID, _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let forward = try? TokenForward(decoding: bytes) else {
      return reply(.failure(Fault(.badRequest, "a request that cannot be read")))
    }
    let request = forward.request
    // An empty or old disk knows nothing of good keys: the caller hears that nobody can say.
    if let withheld { return reply(.failure(withheld)) }
    func answer(_ result: Result<TokenReply, Fault>) {
      reply(.success(TokenAnswer.done(result).encoded(withDetails: forward.readsDetails)))
    }
    switch request.subject {
    case .everyNode:
      // The list would lack the tenants here.
      if links.home.routes.isWithheld {
        return reply(.failure(Fault(.unavailable, "\(host.name) begins to serve")))
      }
      if let fault = gap(in: request, by: forward.revision) { return answer(.failure(fault)) }
      decide(request) { [self] in answer($0.map(ownOnly)) }
    case .tenant(let tenant):
      switch route(tenant) {
      case .here: decide(request, of: tenant, entry: peer, answer)
      case .held:
        holds.hold(tenant, { answer(.failure($0)) }) { [self] in
          serveToken(bytes, from: peer, reply)
        }
      case .node, .nobody:
        reply(.success(TokenAnswer.notOwner(revision: map.revision).encoded))
      }
    case .local: answer(.failure(Fault(.unauthorized)))
    }
  }

  /// Counts a sign-in as demand for its tenant's slot. A refused one attracts no owner.
  private func decide(
    _ request: TokenRequest, of tenant: TenantID, entry: NodeID, _ reply: @escaping Reply
  ) {
    guard request.action.isSignIn else { return decide(request, reply) }
    decide(request) { [self] result in
      if result.fault == nil { links.home.requests.add(to: slot(of: tenant), from: entry) }
      reply(result)
    }
  }

  /// Decides here. When the reply comes, the other nodes have read the notices that follow from it,
  /// or could not be reached.
  private func decide(_ request: TokenRequest, _ reply: @escaping Reply) {
    guard request.action.isLogged else { return tokenHost.submitHere(request, reply) }
    let before = revocations.board.own.last
    tokenHost.submitHere(request) { [self] result in
      if revocations.board.own.last > before {
        revocations.whenAcknowledged { reply(result) }
      } else {
        reply(result)
      }
    }
  }
}

extension TokenAction {
  /// True for actions that may change the notices to other nodes.
  fileprivate var isLogged: Bool {
    switch self {
    case .createTenant, .suspendTenant, .resumeTenant, .deleteTenant, .grant, .grantKnown,
      .dropGrantee, .revokeKey, .endChannel, .revokeGrant, .join, .recreateTenant, .grantAgent,
      .revokeAgent, .refuseJoin, .revokeInvite, .endAgent:
      true
    case .trust(let request): request.isChange
    default: false
    }
  }

  fileprivate var isSignIn: Bool {
    switch self {
    case .issueToken, .trust(.signIn), .trust(.exchange): true
    default: false
    }
  }

  /// Rows asked for; 0: the most.
  fileprivate var limit: Int {
    switch self {
    case .listTenants(_, let limit), .listChannels(_, _, let limit): limit
    default: 0
    }
  }
}
