import BaseCrypto
package import CatalogueHost
package import ControlPlane
package import DataPlane
import Digest
import Engine
package import NodeCore
import SlotStore
package import Token
import TrustMessages

/// The token engine's host: accounts, keys, invites and joins of this node, on loop 0. Requests come
/// from the HTTP API, the admin service and streams that open on any loop.
package final class TokenHost: AccountGate, @unchecked Sendable {
  package typealias Reply = (Result<TokenReply, Fault>) -> Void
  /// The actor of changes that are made again after a possible loss.
  static let restorer = TokenEngine.restorer
  package let node: NodeContext
  let plane: DataPlaneHost
  package let adminTokens: AdminTokens
  // Each of the next five is set once, before the node listens.
  /// nil: the directory of a cluster's node is opened without its cluster.
  package var eraser: TenantEraser?
  /// nil: only the admin socket is served.
  package var limitKeeper: LimitKeeper?
  var keyFetcher: (any KeySource)?
  package var skillExporter: SkillExporter?
  package weak var catalogue: CatalogueHost?
  package private(set) lazy var rights: RightsHost = RightsHost(self)
  package private(set) lazy var losses = LossWatch(self)
  package private(set) lazy var callUsage: CallUsageStore = CallUsageStore(self)
  package private(set) lazy var callReporter: CallUsageReporter = CallUsageReporter(self)
  private lazy var successorGate = SuccessorGate(self)
  private lazy var bans: BanKeeper = BanKeeper(self)
  private(set) lazy var visitors: VisitorHost = VisitorHost(self)
  let loop: EventLoop
  private var engine: TokenEngine
  private var effects: [TokenEffect] = []
  private var waiting: [UInt64: (request: TokenRequest, reply: Reply)] = [:]
  /// The number of changes in each slot whose replies wait for a quorum.
  private var unconfirmed: [UInt16: Int] = [:]
  /// Replies that wait for a quorum, by token.
  private var held: [UInt64: Result<TokenReply, Fault>] = [:]
  private var leases: SignInLeases
  /// The log position of the last write of accounts.
  private(set) var lastWrite: UInt64 = 0
  private var nextToken: UInt64 = 1
  /// The keys that every loop verifies JWTs with.
  private(set) var keys: SigningKeySet
  /// Tenants with accounts here that are over their quota.
  private var slow: Set<TenantID> = []
  /// The tenants over their quota, as the loops heard of them last.
  private var slowSpread: Set<TenantID> = []
  private var quotasCheckedAt = Instant.zero
  /// nil: this node is alone, and has every tenant.
  package private(set) var cluster: ClusterTokens?
  /// Tenants that published since the start.
  private var active: Set<TenantID> = []

  package init(plane: DataPlaneHost) throws(Fault) {
    self.plane = plane
    node = plane.node
    loop = node.loops[0]
    keys = node.signing.value.set
    leases = SignInLeases(failoverAfter: node.settings.cluster?.failoverAfter ?? .seconds(0))
    var rows: [Row] = []
    try unsafe node.store.scan(.tokens, from: [], to: [0xff, 0xff]) { key, value in
      let key: [UInt8] = unsafe [UInt8](key)
      if !CallUsageRow.isKey(TokenRows.plainKey(key)) {
        unsafe rows.append(Row(key: key, value: [UInt8](value)))
      }
      return true
    }
    let settings = node.settings.tokenSettings
    engine = TokenEngine(
      rows: rows, homes: AccountHomes(node.regions.value), settings: settings, keys: keys,
      at: node.clock.read())
    engine.receiveChannelSlots(node.regions.value.channelSlots)
    if engine.damagedRows > 0 {
      // After a rollback this also counts the rows that a newer version has written. They stay unchanged on the disk.
      node.log.error("damaged token rows are not used", ["rows": .of(engine.damagedRows)])
    }
    adminTokens = AdminTokens(node)
    try losses.load()
    try callReporter.load()
    try rights.load()
    plane.accounts = self
    node.rights.observe { [weak plane] in plane?.eachShard { $0.dismissSessions() } }
  }

  var host: ClusterHost? { cluster?.host }

  /// This node is one of several from now on. Before it listens.
  package func enter(_ host: ClusterHost) throws(Fault) {
    let cluster = ClusterTokens(self, host)
    self.cluster = cluster
    plane.slotAccounts = cluster.holds
    host.accounts = cluster
    adminTokens.serve(on: host)
    callUsage.serve(on: host)
    ChannelEraser.serve(for: self, on: host)
    try cluster.begin()
  }

  // MARK: requests

  /// Runs a request; the reply comes on loop 0. Only on loop 0.
  package func submit(_ request: TokenRequest, _ reply: @escaping Reply) {
    switch request.action {
    case .trust(.getPolicy): readPolicy(request, reply)
    case .trust(.explainCall(let query)): explain(query, request, reply)
    case .trust(.awaitSpread(let account)) where isOrgName(account.name):
      route(request, visitors.addingUnconfirmedPeers(of: account, reply))
    default: route(request, reply)
    }
  }

  /// Has the node with the request's account decide.
  func route(_ request: TokenRequest, _ reply: @escaping Reply) {
    if let cluster {
      cluster.submit(request, reply)
    } else {
      submitHere(request, reply)
    }
  }

  /// Decides by the accounts that are here.
  package func submitHere(_ request: TokenRequest, _ reply: @escaping Reply) {
    switch request.action {
    case .trust(.exchange), .trust(.testToken):
      let reply = successorGate.guarding(request, reply)
      let isHeld = keyFetcher?.holds(request) { [self] in
        // The account may have begun to move meanwhile.
        if cluster?.decidesHere(request) == false {
          return reply(.failure(Fault(.unavailable, "the tenant moves to another node")))
        }
        run(request, reply)
      }
      if isHeld != true { run(request, reply) }
    case .trust(.putPolicy): run(request, confirmingPolicy(request, reply))
    case .trust(.assertion): run(request, visitors.notingVisit(reply))
    case .trust(.awaitPeers(let tenant)):
      run(request, visitors.awaitingPeers(of: tenant.name, reply))
    case .trust(.catalog(let query)):
      run(request, skillExporter?.completing(query, of: request.caller, reply) ?? reply)
    case .trust(.getCard):
      if case .foreign(let token, _) = request.caller { keyFetcher?.receiveWakeUp(token) }
      run(request, reply)
    case .trust(.addRule(let new)) where !new.jwks.isEmpty:
      run(request) { [keyFetcher] result in
        if case .success(.trust(.rules(let made))) = result {
          keyFetcher?.log(made.rules.flatMap(\.skippedKeys), of: new.rule?.issuer ?? "")
        }
        reply(result)
      }
    case .usage, .account, .listTenants, .trust(.listPeers):
      // Counts of the last second still stand with the shards.
      collectUsage { [self] in run(request, reply) }
    case .deleteTenant:
      run(request) { [eraser] result in
        guard case .success(.tenant(let view)) = result, case .pending = view.erasure,
          let eraser
        else { return reply(result) }
        eraser.begin(view) { reply(.success(.tenant($0))) }
      }
    default:
      run(request, reply)
    }
  }

  /// The same from any loop; the reply comes on `home`.
  package func submit(
    _ request: TokenRequest, from home: EventLoop,
    _ reply: @escaping @Sendable (Result<TokenReply, Fault>) -> Void
  ) {
    if home === loop {
      submit(request, reply)
      return
    }
    loop.post { [self] in
      submit(request) { result in home.post { reply(result) } }
    }
  }

  /// A caller that is not on the loop must give the time, because only the loop may read `loop.now`.
  private func run(_ request: TokenRequest, at now: Now? = nil, _ reply: @escaping Reply) {
    let token = nextToken
    nextToken += 1
    let answer: Reply = { [node] in reply($0.mapError(node.softened)) }
    waiting[token] = (request, bans.following(request.action, answer))
    engine.receive(
      request, token: token, entropy: Random.bytes(64), at: now ?? loop.now, into: &effects)
    runEffects()
  }

  private func receiveDone(_ action: TokenAction, _ reply: TokenReply) {
    switch action {
    case .createTenant, .recreateTenant, .resumeTenant, .suspendTenant, .deleteTenant,
      .trust(.addPeer):
      break
    case .changeLimits, .setSkillLimit: limitKeeper?.review()
    default: return
    }
    switch reply {
    case .tenantCreated(let tenant, _, _), .tenant(let tenant):
      if tenant.state == .active { letBack(tenant.id) }
      rights.receive(tenant.id, tenant.state, created: tenant.created)
      cluster?.revocations.append(
        .tenant(tenant.id, tenant.state, created: tenant.created),
        stands: tenant.state != .active || tenant.generation > 1)
    default: break
    }
  }

  /// A tenant that is back may open streams again.
  func letBack(_ tenant: TenantID) {
    plane.eachShard { shard in
      if shard.ended.remove(tenant) { shard.queues.resume(tenant) }
    }
  }

  func end(_ tenant: TenantID, isDeleted: Bool) {
    let own = RevokedPrincipals.fault(isDeleted: isDeleted, isPeer: false)
    let guests = RevokedPrincipals.fault(isDeleted: isDeleted, isPeer: true)
    refuseParked(own) { $0.account == tenant }
    plane.eachShard { shard in
      shard.ended.add(tenant, isDeleted: isDeleted)
      shard.queues.reviewSurroundings()
      shard.endSessions(own) { $0.account == tenant && !$0.anonymous && !$0.isOfPeer }
      shard.endSessions(guests) { $0.account == tenant && !$0.anonymous && $0.isOfPeer }
    }
  }

  func end(_ key: RecordID) {
    refuseParked(Fault(.keyRevoked)) { $0.key == key }
    plane.eachShard { shard in
      shard.ended.keys.insert(key)
      shard.endSessions(Fault(.keyRevoked)) { $0.key == key }
    }
  }

  /// From any thread.
  private func refuseParked(_ fault: Fault, of isMeant: @escaping @Sendable (Principal) -> Bool) {
    loop.post { [self] in
      engine.refuseParked(of: isMeant, fault, into: &effects)
      skillExporter?.receiveChange()
      runEffects()
    }
  }

  /// Keys and tenants whose streams must not open: asked once at the start, before anything
  /// listens.
  package func revokedAtStart() -> RevokedPrincipals {
    var ended = RevokedPrincipals()
    var after = ""
    repeat {
      guard case .tenants(let tenants, let next)? = ask(.listTenants(after: after, limit: 1000))
      else { break }
      for tenant in tenants {
        if tenant.state != .active { ended.add(tenant.id, isDeleted: tenant.state == .deleted) }
        guard case .keys(let list)? = ask(.listKeys(org: tenant.org)) else { continue }
        for key in list where key.revoked != nil {
          if let address = RecordAddress(key.id) { ended.keys.insert(address.record) }
        }
      }
      after = next
    } while !after.isEmpty
    return ended
  }

  /// A read that the engine answers at once.
  private func ask(_ action: TokenAction) -> TokenReply? {
    var answer: TokenReply?
    run(TokenRequest(.admin(actor: "node"), action), at: node.clock.read()) { result in
      if case .success(let reply) = result { answer = reply }
    }
    return answer
  }

  /// Calls that are parked here.
  var parkedCount: Int { engine.parkedCount }

  /// Answers the calls that are parked here or were forwarded from here, and parks no more: the node drains. On loop 0.
  package func stopParking() {
    cluster?.parked.close()
    skillExporter?.stopHolding()
    engine.stopParking(into: &effects)
    runEffects()
  }

  package func tick() {
    // The trust comes first, as another thread may correct the clock at any moment.
    let sweeps = node.clock.isTrusted
    engine.receiveTick(at: node.clock.read(), sweeps: sweeps, into: &effects)
    engine.revokeOrphanedExports(
      isLogged: cluster?.revocations.hasEnded, at: loop.now, into: &effects)
    runEffects()
    collectUsage { [self] in spreadQuotas() }
    plane.eachShard { $0.dismissExpiredSessions() }
    adminTokens.tick()
    rights.tick()
    eraser?.tick()
    limitKeeper?.tick()
    if limitKeeper != nil { callReporter.tick() }
    keyFetcher?.tick()
    skillExporter?.tick()
    bans.tick()
  }

  // MARK: effects

  /// Bytes up to which a change of accounts is written below `disk.min_free`. A worker has to sign in to work a backlog off, and
  /// a full disk must not keep a key from being revoked.
  private static let smallWriteBytes = 4 << 10

  private func runEffects() {
    while !effects.isEmpty {
      let list = effects
      effects = []
      for effect in list { run(effect) }
    }
  }

  private func run(_ effect: TokenEffect) {
    switch effect {
    case .write(let ticket, let set):
      // Keys are shown once and invites leave the house: they must survive a power cut.
      let isUrgent: Bool = set.bytes.count <= Self.smallWriteBytes || engine.writesPolicy(ticket)
      let signedIn: Now? = engine.onlyCountsToken(ticket) ? loop.now : nil
      node.store.submit(set, synced: true, finishesWork: isUrgent) { [self] result in
        loop.post { [self] in
          switch result {
          case .success(let position):
            engine.receiveWritten(ticket, at: loop.now, into: &effects)
            lastWrite = position
            holdReplies(for: set, signedIn: signedIn)
            skillExporter?.receiveChange()
          case .failure(let fault):
            engine.receiveWriteFailed(ticket, fault, at: loop.now, into: &effects)
          }
          runEffects()
        }
      }
    case .reply(let token, let result):
      guard let asked = waiting[token] else { return }
      if case .success(let done) = result { receiveDone(asked.request.action, done) }
      let hasEnded = [nil, .notFound].contains(result.fault?.code)
      if hasEnded, case .endChannel(let name) = asked.request.action {
        cluster?.revocations.logMissedWithdrawals(ofEnded: name)
      }
      if held[token] != nil { return }
      if let quorum = node.awaitedQuorum, !isReplay(token),
        let tenant = asked.request.tenant(changedBefore: result)
      {
        // The accounts here are stale if the slot has a new owner.
        let slot = homes.slot(of: tenant)
        return hold(
          [token: result], [slot], quorum, after: TokenRows.barrier(slot),
          doubt: "the answer cannot be confirmed")
      }
      waiting.removeValue(forKey: token)?.reply(result)
    case .granted(let channel, let tenant, let org):
      changeGrant(channel, tenant, granted: true)
      cluster?.revocations.append(.granted(channel, tenant, org: org))
    case .grantRevoked(let channel, let tenant):
      changeGrant(channel, tenant, granted: false)
      cluster?.revocations.append(.granted(channel, tenant, org: ""), stands: false)
    case .keyEnded(let tenant, let key, let guest):
      end(key)
      cluster?.revocations.append(.keyEnded(tenant, key, guest: guest))
    case .publish(let entries): rights.publish(entries)
    case .tenantEnded(let tenant, let isDeleted): end(tenant, isDeleted: isDeleted)
    case .audit(let action, let actor, let subject, let values):
      node.audit.record(
        AuditEntry(actor: actor, action: action, subject: subject, outcome: "done", values: values))
    }
  }

  /// Holds the replies among the effects until a quorum of copies has the write. The change itself takes effect at once, so
  /// that a key can be revoked while followers are down. `signedIn` is the start of a write that only counts a token.
  private func holdReplies(for set: WriteSet, signedIn: Now?) {
    guard let quorum = node.awaitedQuorum else { return }
    let slots = SlotRows.slots(of: set)
    if signedIn == nil { leases.receiveChange(in: slots, at: lastWrite) }
    var replies: [UInt64: Result<TokenReply, Fault>] = [:]
    for case .reply(let token, .success(let reply)) in effects where !isReplay(token) {
      replies[token] = .success(reply)
    }
    if replies.isEmpty { return }
    if leases.hold(in: slots, at: node.clock.read()) { replies = [:] }
    hold(replies, slots, quorum, signedIn: signedIn, doubt: "the change is made on one node only")
  }

  /// Whether the request repeats, after a possible loss, a change that other nodes have already.
  private func isReplay(_ token: UInt64) -> Bool {
    if case .admin(actor: TokenHost.restorer) = waiting[token]?.request.caller {
      true
    } else {
      false
    }
  }

  /// Gives the replies once a quorum of each slot's copies has all writes so far and `barrier`, or else a fault that
  /// begins with `doubt`. The quorum of a sign-in renews the slots' leases.
  private func hold(
    _ replies: [UInt64: Result<TokenReply, Fault>], _ slots: [UInt16], _ quorum: any QuorumWaiter,
    after barrier: WriteSet? = nil, signedIn: Now? = nil, doubt: String
  ) {
    let (tokens, written) = (replies.keys.sorted(), lastWrite)
    held.merge(replies) { $1 }
    for slot in slots { unconfirmed[slot, default: 0] += 1 }
    let release: @Sendable (Fault?) -> Void = { [self] fault in
      loop.post { [self] in
        for slot in slots {
          unconfirmed[slot] = unconfirmed[slot].flatMap { $0 > 1 ? $0 - 1 : nil }
        }
        if fault == nil, let signedIn {
          leases.receiveQuorum(in: slots, at: written, began: signedIn)
        }
        let failure = fault.map { Fault($0.code, "\(doubt): \($0.detail)") }
        for token in tokens {
          guard let reply = held.removeValue(forKey: token) else { continue }
          waiting.removeValue(forKey: token)?.reply(failure.map { .failure($0) } ?? reply)
        }
      }
    }
    guard let barrier else { return quorum.confirm(slots, at: written, release) }
    node.store.submit(barrier, synced: true, finishesWork: true) { result in
      switch result {
      case .success(let position): quorum.confirm(slots, at: position, release)
      case .failure(let fault): release(fault)
      }
    }
  }

  // MARK: deleted tenants

  /// The accounts, to read. On loop 0.
  var accounts: TokenEngine { engine }
  var homes: AccountHomes { engine.homes }

  func receiveErased(channels: Int, of tenant: TenantID) {
    engine.receiveErased(channels: channels, of: tenant)
  }

  func receive(_ pass: ErasurePass, of tenant: TenantID) {
    engine.receive(pass, of: tenant, at: loop.now, into: &effects)
    runEffects()
  }

  // MARK: issuers and peers

  func receive(_ fetched: Result<[TrustExport], Fault>, from origin: RecordAddress) {
    engine.receive(fetched, from: origin, at: loop.now)
  }

  func receive(_ list: TrustRevokedKeys, from card: RecordAddress) {
    guard cluster?.serves(.federation) ?? true else { return }
    engine.receive(list, from: card, at: loop.now, into: &effects)
    runEffects()
  }

  func receiveClock(of card: TrustCard, asked: Instant) {
    engine.receiveClock(of: card, asked: asked, at: loop.now)
  }

  package func rotateSigningKey(_ keys: SigningKeySet) {
    self.keys = keys
    engine.receiveSigningKeys(keys)
    skillExporter?.receiveRotation()
    plane.eachShard { $0.signingKeys = keys }
  }

  // MARK: usage

  /// Brings in what the shards counted since the last time, then calls `done` on this loop.
  private func collectUsage(_ done: @escaping () -> Void) {
    let gathering = UsageGathering(shards: plane.shards.count, done)
    for shard in plane.shards {
      shard.loop.post { [self] in
        let counts = shard.usageMeter.take(from: shard.engine, at: shard.loop.now)
        loop.post { [self] in
          for count in counts {
            if let cluster, cluster.usage.needsReport(for: count.tenant) {
              cluster.usage.report(count)
              continue
            }
            receiveUsage(
              count.tenant, day: count.day, messages: count.messages, bytes: count.bytes)
          }
          gathering.receive()
        }
      }
    }
  }

  func receiveUsage(_ tenant: TenantID, day: UInt32, messages: UInt64, bytes: UInt64) {
    active.insert(tenant)
    engine.receiveUsageAdded(tenant, day: day, messages: messages, bytes: bytes)
  }

  /// For heavy traffic, of which a second is far more than many quotas.
  package func checkQuotasEarly() {
    let now = loop.now.monotonic
    guard now - quotasCheckedAt >= NodeLimits.quotaCheckPause, !plane.isSealed else {
      return
    }
    quotasCheckedAt = now
    limitKeeper?.review()
    collectUsage { [self] in
      spreadQuotas()
      cluster?.usage.sendReports()
    }
  }

  /// Tells the loops, and the other nodes, whose streams to slow, when that changes.
  func spreadQuotas() {
    let wall = loop.now.wall
    let over = active.filter { engine.isOverQuota($0, wall: wall) }
    if over != slow {
      for tenant in over.subtracting(slow).sorted() { cluster?.revocations.append(.slow(tenant)) }
      for tenant in slow.subtracting(over).sorted() {
        cluster?.revocations.append(.slow(tenant), stands: false)
      }
      slow = over
    }
    let all = cluster.map { over.union($0.revocations.slowElsewhere) } ?? over
    guard all != slowSpread else { return }
    slowSpread = all
    node.throttle.change { $0.keep(all) }
    plane.eachShard { $0.slowTenants = all }
  }

  /// Another node says that its tenant is over its quota: the loops hear of it before the next check.
  func slowDown(_ tenant: TenantID) {
    if slowSpread.insert(tenant).inserted { plane.eachShard { $0.slowTenants.insert(tenant) } }
  }

  // MARK: slots

  /// The notices that the other nodes need of these tenants.
  func revocationEntries(where isAsked: (TenantID) -> Bool) -> [RevocationEntry] {
    engine.revocationEntries(wall: node.clock.now, where: isAsked)
      + slow.filter(isAsked).map { RevocationEntry.slow($0) }
  }

  package func receiveLoss(of slots: [UInt16], base: UInt64) {
    let loss = SlotLossRow(base: base, wall: node.clock.now, why: "")
    loop.post { [self] in losses.receiveNew(loss, of: slots) }
  }

  /// Takes the bindings of a newer map. On loop 0.
  package func receive(_ regions: RingRegions) {
    engine.receiveChannelSlots(regions.channelSlots)
    let next = AccountHomes(regions)
    if next == homes { return }
    let moved = next.relocated.filter { homes.relocated[$0.key] != $0.value }
    // Under the new slot, so that its arrival at this node keeps the entries.
    for (tenant, slot) in moved {
      cluster?.revocations.logDeparted(slot, revocationEntries { $0 == tenant })
    }
    release { moved[$0] != nil }
    engine.receive(next, at: loop.now)
    cluster?.revocations.repeatWithdrawals()
    for (tenant, slot) in moved where knows(tenant) {
      receiveLoaded([tenant], in: slot, after: nil)
    }
  }

  func receiveCopy(_ rows: [Row], in slot: UInt16) { engine.receiveCopy(rows, in: slot) }

  func receive(_ board: RightsBoard) { engine.rightsBoard = board }

  func knows(_ tenant: TenantID) -> Bool { engine.knows(tenant) }

  /// A slot came here, and table `tokens` has these rows of it (`TokenRows.ranges`). On loop 0.
  func receiveArrived(_ slot: UInt16, _ rows: [Row], after loss: SlotLossRow?) {
    engine.receiveRows(rows, at: loop.now)
    let tenants = Set(rows.compactMap { TokenRows.tenant(ofKey: TokenRows.plainKey($0.key)) })
    receiveLoaded(tenants.filter { homes.slot(of: $0) == slot }, in: slot, after: loss)
  }

  private func receiveLoaded(_ tenants: Set<TenantID>, in slot: UInt16, after loss: SlotLossRow?) {
    rights.scheduleReview()
    // This node says from now on whether these tenants are over their quota.
    active.formUnion(tenants)
    if let loss { losses.receive([slot: loss]) }
    cluster?.review.receiveArrived([slot])
  }

  /// These slots are another node's now: their accounts are forgotten, their rows are the caller's to delete.
  func receiveDeparted(_ slots: Set<UInt16>) {
    let homes = homes
    for slot in slots {
      cluster?.revocations.logDeparted(slot, revocationEntries { homes.slot(of: $0) == slot })
    }
    forgetReplicas(slots)
    release { slots.contains(homes.slot(of: $0)) }
  }

  private func release(where isGone: (TenantID) -> Bool) {
    active = active.filter { !isGone($0) }
    slow = slow.filter { !isGone($0) }
    engine.releaseParked(about: isGone, into: &effects)
    skillExporter?.receiveChange()
    runEffects()
  }

  /// The rows of these slots are copies of other nodes' accounts: nobody is served by them. Before the node serves.
  package func forgetReplicas(_ slots: Set<UInt16>) {
    engine.forget(slots: slots)
    cluster?.review.receiveDeparted(slots)
  }

  /// Something is being written for tenants of this slot: the rows are not its last yet.
  package func isChanging(_ slot: UInt16) -> Bool {
    unconfirmed[slot] != nil || engine.isChanging { homes.slot(of: $0) == slot }
  }
}
