import BaseCrypto
import ControlPlane
import DataPlane
import NodeCore
import PeerRpc
import Token

/// Hosts the revocation logs. An entry says that a key or tenant is revoked, that a grant begins or ends, or that a quota is used
/// up. The tenant's owner appends it to its log and sends it at once. Every node also reads on in every log each second, which
/// makes up for lost calls, and reads all logs when it starts.
///
/// An entry stands while any log has it. So the log of a node whose slots have failed over is dropped: it would keep alive a
/// grant that the new owner has withdrawn.
final class RevocationLogHost: AccountsPart, @unchecked Sendable {
  /// The notices about each other's tenants that the nodes must know.
  private(set) var board = RevocationLogs(epoch: Random.uint64())
  /// The number of the last line of this node's log that each other node has read.
  private var linesRead: [NodeID: UInt64] = [:]
  private var pushes: [NodeID: Push] = [:]
  private var asking: Set<NodeID> = []
  /// The polls among the reads in `asking`.
  private var polls: [NodeID: NewsBoard.Poll] = [:]
  private var isPushDue = false
  /// The log here is open to readers.
  private(set) var isLogOpen = false
  /// The log opens once no accounts here are blocked.
  private var isOpeningDue = false
  /// The notices about slots that left a moment ago.
  private var partings: [UInt16: Parting] = [:]
  private var lastParting: UInt64 = 0
  /// The last map, and the nodes from which it or an earlier one took all slots: their logs are out of date.
  private var lastMap: RingMap?
  private(set) var fenced: Set<NodeID> = []
  /// The time at which each node last gave a page of its log.
  private var logReadAt: [NodeID: Instant] = [:]
  /// Until then a failover or a contest waits to see which nodes give pages, so no poll is skipped.
  private var partingEnd = Instant.zero
  /// The contested grants at the last review.
  private var contests: Set<RevocationEntry.Subject> = []
  /// Replies that wait until the other nodes have read the log.
  private var unacknowledged: [Unacknowledged] = []
  /// Tenants of other nodes that are over their quota.
  private(set) var slowElsewhere: Set<TenantID> = []

  /// The time for which a node still gives its notices of tenants that left.
  private static let parting = LocalAdmission.arrival
  private static let readTimeout: Interval = .seconds(2)
  /// The time for which the log lists a removal that has no row, such as an invite's. The histories keep it longer.
  private static let rowlessLife = Interval.seconds(86_400)

  /// Whether any node's log says that the key is revoked or has expired.
  func hasEnded(_ key: RecordAddress) -> Bool { board.stands(.key(key.record, key.tenant)) }

  // MARK: sending

  /// Logs a change of the accounts here.
  func append(_ revocation: RevocationEntry, stands: Bool = true) {
    let line = RevocationLine(revocation, stands: stands)
    tokens.review.receiveDecided(line)
    if !stands { tokens.history.remember(line) }
    if case .granted(let channel, let tenant, _) = revocation {
      // The accounts have written the row themselves.
      tokens.grantRows.note(GrantKey(channel: channel, tenant: tenant), granted: stands)
    }
    write(revocation, stands: stands)
    guard tokenHost.accounts.lacksRow(of: revocation) else { return }
    loop.schedule(after: Self.rowlessLife) { [weak self] in self?.takeBack(revocation) }
  }

  /// Writes a notice into the log, and sends it to all nodes at the end of this turn.
  private func write(_ revocation: RevocationEntry, stands: Bool = true) {
    loop.assertCurrent()
    guard board.say(revocation, stands: stands) else { return }
    if stands { tokens.history.remember(RevocationLine(revocation, stands: true)) }
    schedulePush()
  }

  /// Opens the log to readers, after the map of this run is here. A reader that asks before goes
  /// by this node's last log: the node may have been away while tenants went elsewhere, and must
  /// not say again what has ended since.
  func openLog() {
    isOpeningDue = true
    openLogIfDue()
  }

  /// Blocked accounts keep the log closed, unless a change of another tenant must go out (`isUrgent`). Their grants are then left
  /// out, as they may have been withdrawn. The log lists expired keys, so it also waits for a trusted clock.
  func openLogIfDue(isUrgent: Bool = false) {
    guard isOpeningDue, node.clock.isTrusted, isUrgent || !tokens.review.blocksAccounts else {
      return
    }
    isOpeningDue = false
    // A tenant or key that is missing on an empty or old disk has not ended.
    if node.readiness.isHeld { return }
    let isKnown = map.version > 0
    func revocationEntries(blocked: Bool) -> [RevocationEntry] {
      tokenHost.revocationEntries {
        let slot = tokens.slot(of: $0)
        return (!isKnown || host.byMap(slot) == host.own) && tokens.review.blocks(slot) == blocked
      }
    }
    let ended = revocationEntries(blocked: true).filter {
      if case .granted = $0 { false } else { true }
    }
    board.own.replace(revocationEntries(blocked: false) + ended)
    isLogOpen = true
    schedulePush()
  }

  private func isOpen(to peer: NodeID) -> Bool {
    isLogOpen && !tokens.recovery.unheard.contains(peer) && !tokens.review.lacks(peer)
  }

  private func schedulePush() {
    host.news.noteChange(of: .revocations)
    if isPushDue { return }
    isPushDue = true
    loop.post { [self] in
      isPushDue = false
      for peer in others { push(peer) }
    }
  }

  private func push(_ peer: NodeID) {
    guard isOpen(to: peer) else { return giveUpPush(peer) }
    if pushes[peer] != nil {
      pushes[peer]!.again = true
      return
    }
    let page = board.own.page(epoch: board.own.epoch, after: linesRead[peer] ?? 0)
    if page.lines.isEmpty { return receiveAcknowledged(peer, upTo: page.to) }
    pushes[peer] = Push()
    let request: LogRequest = { ($0.pushMethod, $0.encode(page)) }
    call(peer, request, timeout: .seconds(1)) { [self] bytes, wire in
      let again = pushes.removeValue(forKey: peer)?.again ?? false
      guard let place = bytes.flatMap(wire.query) else {
        // The peer reads the log by itself when it can be reached.
        return giveUpPush(peer)
      }
      let isHere = place.epoch == board.own.epoch
      let moved = isHere && place.after > (linesRead[peer] ?? 0)
      linesRead[peer] = isHere ? place.after : 0
      if isHere { receiveAcknowledged(peer, upTo: place.after) }
      if again || page.more && moved {
        push(peer)
      } else if !isHere || place.after < page.to {
        giveUpPush(peer)
      }
    }
  }

  private typealias LogRequest = @Sendable (RevocationWire) -> (method: BinaryCall, bytes: [UInt8])

  /// Calls a peer, and again by the released call if it lacks this one. `done` gets nil when the call has failed.
  private func call(
    _ peer: NodeID, _ request: @escaping LogRequest, timeout: Interval,
    wire: RevocationWire = .messages,
    _ done: @escaping @Sendable ([UInt8]?, RevocationWire) -> Void
  ) {
    let (method, bytes) = request(wire)
    host.calls.call(peer, method, bytes, timeout: timeout, on: loop) { [self] result in
      guard wire == .messages, case .failure(let fault) = result, fault.code == .unimplemented
      else { return done(try? result.get(), wire) }
      call(peer, request, timeout: timeout, wire: .released, done)
    }
  }

  /// Calls `reply` once every other node has read the log as it is now, or cannot be reached.
  func whenAcknowledged(_ reply: @escaping () -> Void) {
    openLogIfDue(isUrgent: true)
    let number = board.own.last
    let nodes = Set(others.filter { linesRead[$0] ?? 0 < number })
    if nodes.isEmpty { return reply() }
    unacknowledged.append(Unacknowledged(number: number, nodes: nodes, reply: reply))
    // A peer that was given up before may not be called again otherwise.
    schedulePush()
  }

  func hasRead(_ peer: NodeID, upTo number: UInt64) -> Bool { linesRead[peer] ?? 0 >= number }

  private func receiveAcknowledged(_ peer: NodeID, upTo number: UInt64) {
    release(peer) { $0.number <= number }
  }

  private func giveUpPush(_ peer: NodeID) { release(peer) { _ in true } }

  private func release(_ peer: NodeID, where isDone: (Unacknowledged) -> Bool) {
    var ready: [() -> Void] = []
    for place in unacknowledged.indices where isDone(unacknowledged[place]) {
      unacknowledged[place].nodes.remove(peer)
      if unacknowledged[place].nodes.isEmpty { ready.append(unacknowledged[place].reply) }
    }
    unacknowledged.removeAll { $0.nodes.isEmpty }
    for reply in ready { reply() }
  }

  // MARK: hearing

  func serveLog(
    _ bytes: [UInt8], _ wire: RevocationWire, from peer: NodeID,
    _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let query = wire.query(bytes) else {
      return reply(.failure(Fault(.badRequest)))
    }
    openLogIfDue()
    guard isOpen(to: peer) else {
      tokens.review.advance(retrying: [peer])
      return reply(.failure(Fault(.unavailable, "this node starts")))
    }
    if query.epoch == board.own.epoch, query.after <= board.own.last {
      linesRead[peer] = query.after
      receiveAcknowledged(peer, upTo: query.after)
    }
    reply(.success(wire.encode(board.own.page(epoch: query.epoch, after: query.after))))
  }

  func receivePush(
    _ bytes: [UInt8], _ wire: RevocationWire, from peer: NodeID,
    _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let page = wire.page(bytes) else {
      return reply(.failure(Fault(.badRequest)))
    }
    // New lines that do not follow on the last one read here: the log is read from there.
    let place = board.place(peer)
    if page.epoch == place.epoch ? page.from <= place.last : page.from == 0 {
      take(page, from: peer)
    } else {
      readLog(of: peer)
    }
    let now = board.place(peer)
    tokens.grantRows.afterGrantWrites {
      reply(.success(wire.encode(RevocationQuery(epoch: now.epoch, after: now.last))))
    }
  }

  /// Reads on in a node's log, unless the node's heartbeats show that the log has not changed.
  func pollLog(of peer: NodeID) {
    guard !fenced.contains(peer), !asking.contains(peer) else { return }
    let place = board.place(peer)
    polls[peer] = host.news.poll(
      .revocations, of: peer, request: bigEndianBytes(place.epoch) + bigEndianBytes(place.last))
    if polls[peer] != nil || loop.now.monotonic < partingEnd { readLog(of: peer) }
  }

  /// Reads on in a node's log, to its end.
  func readLog(of peer: NodeID) {
    guard !fenced.contains(peer), asking.insert(peer).inserted else { return }
    let place = board.place(peer)
    let query = RevocationQuery(epoch: place.epoch, after: place.last)
    // The query confirms the lines before it, as the answer to `TellBook` does.
    tokens.grantRows.afterGrantWrites { [self] in ask(peer, for: query) }
  }

  private func ask(_ peer: NodeID, for query: RevocationQuery) {
    let asked = loop.now.monotonic
    call(peer, { ($0.readMethod, $0.encode(query)) }, timeout: Self.readTimeout) {
      [self] bytes, wire in
      asking.remove(peer)
      let poll = polls.removeValue(forKey: peer)
      guard let bytes else { return }
      guard let page = wire.page(bytes) else {
        node.log.error("cannot read a node's revocation log", ["peer": .of("\(peer)")])
        return
      }
      if page.lines.isEmpty, !page.more { host.news.complete(poll) }
      take(page, from: peer)
      if page.more { return readLog(of: peer) }
      let place = board.place(peer)
      if place.epoch == page.epoch, place.last >= page.to {
        tokens.admission.receiveLog(of: peer, askedAt: asked)
      }
    }
  }

  private func take(_ page: RevocationPage, from peer: NodeID) {
    if fenced.contains(peer) { return }
    logReadAt[peer] = loop.now.monotonic
    var page = page
    let place = board.place(peer)
    if page.epoch == place.epoch, page.from < place.last, page.to <= place.last { return }
    if page.epoch == place.epoch, page.from != 0, page.from < place.last {
      // The two ways crossed: lines that are known already change nothing when they come again.
      page.from = place.last
    }
    guard let lines = board.receive(page, from: peer) else { return }
    // A log that is read from its beginning may have decisions that a later owner has reversed.
    let ended = Set(lines.filter { !$0.stands }.map(\.revocation.subject))
    for line in page.lines where line.isReversal {
      if page.from != 0 || ended.contains(line.revocation.subject) { tokens.history.remember(line) }
    }
    carry(out: lines)
  }

  private func carry(out lines: [RevocationLine]) {
    for line in lines { carry(out: line) }
  }

  private func carry(out line: RevocationLine) {
    if line.stands {
      tokens.history.remember(line)
    } else {
      tokens.history.receiveUnlisted(line.revocation)
    }
    switch line.revocation {
    case .keyEnded(_, let key, _):
      // A key never comes back.
      if line.stands { tokenHost.end(key) }
    case .tenant(let tenant, let state, let created):
      if line.stands, state != .active {
        tokenHost.end(tenant, isDeleted: state == .deleted)
      } else {
        tokenHost.letBack(tenant)
      }
      guard line.stands else { return }
      tokenHost.rights.receive(tenant, state, created: created)
      if state == .active { plane.eachShard { $0.ended.recreated[tenant] = created } }
      withdrawGrants(to: tenant, state, created: created)
    case .granted(let channel, let tenant, let org):
      tokens.grantRows.keep(GrantKey(channel: channel, tenant: tenant), org, granted: line.stands)
    case .slow(let tenant):
      if line.stands { slowElsewhere.insert(tenant) } else { slowElsewhere.remove(tenant) }
      if line.stands { tokenHost.slowDown(tenant) }
    }
  }

  private func withdrawGrants(to tenant: TenantID, _ state: TenantState, created: Instant) {
    let action = TokenAction.dropGrantee(tenant, before: state == .deleted ? nil : created)
    tokenHost.submitHere(TokenRequest(.admin(actor: "cluster"), action)) { [node] result in
      if case .failure(let fault) = result {
        node.log.error("cannot remove the grants of a deleted tenant", ["why": .of(fault)])
      }
    }
  }

  // MARK: accounts that move

  /// Withdraws the grants to deleted tenants once more. A frozen account has refused that, here or at its last owner.
  func repeatWithdrawals() {
    let known = board.remoteEntries + tokenHost.revocationEntries { _ in true }
    // A former owner's log may still have the deletion of a tenant that has been created again.
    var newest: [TenantID: Instant] = [:]
    for case .tenant(let tenant, _, let created) in known {
      newest[tenant] = max(created, newest[tenant] ?? created)
    }
    for case .tenant(let tenant, let state, let created) in known where created == newest[tenant] {
      withdrawGrants(to: tenant, state, created: created)
    }
  }

  /// The accounts of tenants of these slots came here.
  func logArrived(_ slots: Set<UInt16>) {
    let revocationEntries = tokenHost.revocationEntries { slots.contains(tokens.slot(of: $0)) }
    let standing = Set(revocationEntries.map(\.subject))
    for slot in slots {
      // The slot was here a moment ago: notices that no longer stand ended elsewhere meanwhile.
      for old in partings.removeValue(forKey: slot)?.said ?? []
      where !standing.contains(old.subject) {
        takeBack(old)
      }
    }
    for revocation in revocationEntries {
      // The last owner may have fallen silent before this node read its notice.
      switch revocation {
      case .granted, .tenant: carry(out: RevocationLine(revocation, stands: true))
      case .keyEnded where !board.stands(revocation.subject):
        carry(out: RevocationLine(revocation, stands: true))
      case .keyEnded, .slow: break
      }
      write(revocation)
    }
    logMissedWithdrawals()
  }

  /// A silent node may have committed the withdrawal of a grant, and failed before any node has read that in its log. If it has
  /// ended the whole channel, only a later request to end it tells its name.
  func logMissedWithdrawals(ofEnded name: String? = nil) {
    let precedesSuperseding = name != nil && loop.now.monotonic <= partingEnd
    let entries = precedesSuperseding ? board.remoteEntries : board.supersededEntries
    let missed = tokenHost.accounts.withdrawn(among: entries, ended: name) {
      let slot = tokens.slot(of: $0)
      return host.byMap(slot) == host.own && !tokens.review.blocks(slot)
    }
    for case .granted(let channel, let guest, let org) in missed {
      let withdrawal = RevocationEntry.granted(channel, guest, org: "")
      carry(out: RevocationLine(withdrawal, stands: false))
      // A log takes back only its own entries, and keeps only the last line on each.
      _ = board.say(.granted(channel, guest, org: org))
      append(withdrawal, stands: false)
    }
  }

  /// The accounts of the slot are another node's, which gives from now on the notices that this one
  /// `said`. Until the other nodes have read its log, this one gives them too: no notice must seem
  /// taken back on the way. A notice that the new node does take back stands so much longer.
  func logDeparted(_ slot: UInt16, _ said: [RevocationEntry]) {
    let said = said.filter { board.own.stands($0.subject) }
    if said.isEmpty { return }
    lastParting += 1
    let serial = lastParting
    partings[slot] = Parting(serial: serial, said: said)
    loop.schedule(after: Self.parting) { [self] in
      guard partings[slot]?.serial == serial else { return }
      for old in partings.removeValue(forKey: slot)?.said ?? [] { takeBack(old) }
    }
  }

  private func takeBack(_ revocation: RevocationEntry) {
    if board.say(revocation, stands: false) { schedulePush() }
    if !board.stands(revocation.subject) { carry(out: RevocationLine(revocation, stands: false)) }
  }

  /// Drops the notices of the nodes from which a map has taken slots, once the new owners have had time to give theirs: the whole
  /// log of a node without slots, which is not read until it has some again, and else those that a new owner decides.
  private func noteFenced(by map: RingMap) {
    defer { lastMap = map }
    fenced = fenced.filter { map.node($0) != nil && map.load(of: $0).owned == 0 }
    guard let before = lastMap else { return }
    for node in others where !map.slots(takenFrom: node, since: before).isEmpty {
      if map.load(of: node).owned == 0 { fenced.insert(node) }
      let since = loop.now.monotonic
      partingEnd = max(partingEnd, since + Self.parting)
      loop.schedule(after: Self.parting) { [self] in
        // A node that answers has taken its old notices back by itself.
        if logReadAt[node] ?? .zero <= since + .seconds(1) { dropEntries(ofSilent: node) }
      }
    }
  }

  /// After a hand-over, the old owner lists a grant for a while. It must not keep a withdrawn one alive by falling silent then.
  func reviewContests() {
    let due: Instant = loop.now.monotonic + Self.parting
    for grant in board.contested.subtracting(exchange(&contests, with: board.contested)) {
      partingEnd = due + Self.readTimeout
      loop.schedule(after: partingEnd - loop.now.monotonic) { [self] in
        guard board.contested.contains(grant) else { return }
        carry(out: board.drop(grant, from: others.filter { logReadAt[$0] ?? .zero < due }))
      }
    }
  }

  func dropEntries(ofSilent node: NodeID) {
    carry(out: fenced.contains(node) ? forget(node) : board.supersede(node))
    logMissedWithdrawals()
  }

  /// Withdraws this node's entries on the tenants of slots that it has lost. They hold here until the new owners' logs are read.
  func withdrawFenced(_ slots: Set<UInt16>) {
    let said = tokenHost.revocationEntries { slots.contains(tokens.slot(of: $0)) }
    if said.isEmpty { return }
    for revocation in said where board.say(revocation, stands: false) { schedulePush() }
    loop.schedule(after: Self.parting) { [self] in
      carry(
        out: said.filter { !board.stands($0.subject) }.map { RevocationLine($0, stands: false) })
    }
  }

  /// Drops a node's log; returns the entries that no longer stand.
  func forget(_ node: NodeID) -> [RevocationLine] { board.forget(node) }

  func closeLog() {
    isLogOpen = false
    isOpeningDue = false
  }

  func receive(_ map: RingMap) {
    let there = Set(map.nodes.map(\.id))
    for gone in board.nodes where !there.contains(gone) { carry(out: forget(gone)) }
    noteFenced(by: map)
    linesRead = linesRead.filter { there.contains($0.key) }
    for node in others where !board.isWhole(node) { readLog(of: node) }
  }
}

/// A call (`TellBook`) that carries new lines of the log to a node.
struct Push {
  /// More lines were written meanwhile: the node is called again.
  var again = false
}

/// The notices that a node still gives of tenants whose slot has left.
struct Parting {
  /// Tells this parting from the next one of the same slot.
  var serial: UInt64
  var said: [RevocationEntry]
}

/// A reply that waits until these nodes have read the log up to line `number`.
struct Unacknowledged {
  var number: UInt64
  var nodes: Set<NodeID>
  var reply: () -> Void
}
