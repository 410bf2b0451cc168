import Base
import Loop
import Report
import Ring
import Store
import Token

/// A call (`TellBook`) that carries new lines of the book to a node.
struct Telling {
  /// More lines were written meanwhile: the node is called again.
  var again = false
}

/// The notices that a node still gives of tenants whose slot has left.
struct Parting {
  /// Tells this parting from the next one of the same slot.
  var serial: UInt64
  var said: [Notice]
}

/// A reply that waits until these nodes have read the book up to line `number`.
struct Untold {
  var number: UInt64
  var nodes: Set<NodeID>
  var reply: () -> Void
}

// Notices say that keys and tenants end, that grants begin or end, that quotas are used up. The
// tenant's node writes them into its book, which every other node reads. New lines are sent at once
// (`TellBook`); every second each node reads on by itself, so that what was lost is made up for. A node
// that starts reads whole books.
extension ClusterTokens {
  /// The time for which a node still gives its notices of tenants that left.
  static let parting = Interval.seconds(3)

  // MARK: sending

  /// Writes a notice into the book, and sends it to all nodes at the end of this turn.
  func say(_ notice: Notice, stands: Bool = true) {
    if case .granted(let channel, let tenant, _) = notice {
      // The accounts have written the row themselves.
      let key = GrantKey(channel: channel, tenant: tenant)
      if stands { grants.insert(key) } else { grants.remove(key) }
    }
    guard board.say(notice, stands: stands) else { return }
    remember(NoticeLine(notice, stands: stands))
    scheduleTelling()
  }

  /// Opens the book to readers, after the map of this run is here. A reader that asks before goes
  /// by this node's last book: the node may have been away while tenants went elsewhere, and must
  /// not say again what has ended since.
  func openBook() {
    // A tenant or key that is missing on an empty or old disk has not ended.
    if node.readiness.isHeld { return }
    let isKnown = map.version > 0
    board.own.replace(
      authority.notices { !isKnown || host.byMap($0.slot) == host.own })
    isSaying = true
    scheduleTelling()
  }

  func scheduleTelling() {
    if isTelling { return }
    isTelling = true
    loop.post { [self] in
      isTelling = false
      for peer in others { tell(peer) }
    }
  }

  private func tell(_ peer: NodeID) {
    guard isSaying, !unheard.contains(peer) else { return giveUpTelling(peer) }
    if telling[peer] != nil {
      telling[peer]!.again = true
      return
    }
    let page = board.own.page(epoch: board.own.epoch, after: linesRead[peer] ?? 0)
    if page.lines.isEmpty { return receiveTold(peer, upTo: page.to) }
    telling[peer] = Telling()
    let request: BookRequest = { ($0.tellMethod, $0.encode(page)) }
    call(peer, request, timeout: .seconds(1)) { [self] bytes, wire in
      let again = telling.removeValue(forKey: peer)?.again ?? false
      guard let place = bytes.flatMap(wire.query) else {
        // The peer reads the book by itself when it can be reached.
        return giveUpTelling(peer)
      }
      let isHere = place.epoch == board.own.epoch
      let moved = isHere && place.after > (linesRead[peer] ?? 0)
      linesRead[peer] = isHere ? place.after : 0
      if isHere { receiveTold(peer, upTo: place.after) }
      if again || page.more && moved {
        tell(peer)
      } else if !isHere || place.after < page.to {
        giveUpTelling(peer)
      }
    }
  }

  private typealias BookRequest = @Sendable (BookWire) -> (method: String, bytes: [UInt8])

  /// Calls a peer, and again by the released call if it lacks this one. `done` gets nil when the call has failed.
  private func call(
    _ peer: NodeID, _ request: @escaping BookRequest, timeout: Interval, wire: BookWire = .messages,
    _ done: @escaping @Sendable ([UInt8]?, BookWire) -> Void
  ) {
    let (method, bytes) = request(wire)
    host.calls.call(peer, method, bytes, timeout: timeout, on: loop) { [self] result in
      guard wire == .messages, case .failure(let fault) = result, fault.code == .unimplemented
      else { return done(try? result.get(), wire) }
      call(peer, request, timeout: timeout, wire: .released, done)
    }
  }

  /// Calls `reply` once every other node has read the book as it is now, or cannot be reached.
  func whenTold(_ reply: @escaping () -> Void) {
    let number = board.own.last
    let nodes = Set(others.filter { linesRead[$0] ?? 0 < number })
    if nodes.isEmpty { return reply() }
    untold.append(Untold(number: number, nodes: nodes, reply: reply))
    // A peer that was given up before may not be called again otherwise.
    scheduleTelling()
  }

  private func receiveTold(_ peer: NodeID, upTo number: UInt64) {
    release(peer) { $0.number <= number }
  }

  private func giveUpTelling(_ peer: NodeID) { release(peer) { _ in true } }

  private func release(_ peer: NodeID, where isDone: (Untold) -> Bool) {
    var ready: [() -> Void] = []
    for place in untold.indices where isDone(untold[place]) {
      untold[place].nodes.remove(peer)
      if untold[place].nodes.isEmpty { ready.append(untold[place].reply) }
    }
    untold.removeAll { $0.nodes.isEmpty }
    for reply in ready { reply() }
  }

  // MARK: hearing

  func serveBook(
    _ bytes: [UInt8], _ wire: BookWire, from peer: NodeID, _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let query = wire.query(bytes) else {
      return reply(.failure(Fault(.badRequest)))
    }
    guard isSaying, !unheard.contains(peer) else {
      return reply(.failure(Fault(.unavailable, "this node starts")))
    }
    if query.epoch == board.own.epoch, query.after <= board.own.last {
      linesRead[peer] = query.after
      receiveTold(peer, upTo: query.after)
    }
    reply(.success(wire.encode(board.own.page(epoch: query.epoch, after: query.after))))
  }

  func receiveTold(
    _ bytes: [UInt8], _ wire: BookWire, from peer: NodeID, _ reply: @escaping ClusterCalls.Reply
  ) {
    guard let page = wire.page(bytes) else {
      return reply(.failure(Fault(.badRequest)))
    }
    // New lines that do not follow on the last one read here: the book is read from there.
    let place = board.place(peer)
    if page.epoch == place.epoch ? page.from <= place.last : page.from == 0 {
      take(page, from: peer)
    } else {
      readBook(of: peer)
    }
    let now = board.place(peer)
    afterGrantWrites {
      reply(.success(wire.encode(NoticeQuery(epoch: now.epoch, after: now.last))))
    }
  }

  /// Reads on in a node's book, to its end.
  func readBook(of peer: NodeID) {
    guard !deposed.contains(peer), asking.insert(peer).inserted else { return }
    let place = board.place(peer)
    let query = NoticeQuery(epoch: place.epoch, after: place.last)
    // The query confirms the lines before it, as the answer to `TellBook` does.
    afterGrantWrites { [self] in ask(peer, for: query) }
  }

  private func ask(_ peer: NodeID, for query: NoticeQuery) {
    call(peer, { ($0.readMethod, $0.encode(query)) }, timeout: .seconds(2)) { [self] bytes, wire in
      asking.remove(peer)
      guard let bytes else { return }
      guard let page = wire.page(bytes) else {
        node.log.error("a node's notices cannot be read", ["peer": .of("\(peer)")])
        return
      }
      take(page, from: peer)
      if page.more { readBook(of: peer) }
    }
  }

  private func take(_ page: NoticePage, from peer: NodeID) {
    if deposed.contains(peer) { return }
    bookReadAt[peer] = loop.now.monotonic
    var page = page
    let place = board.place(peer)
    if page.epoch == place.epoch, page.from < place.last, page.to <= place.last { return }
    if page.epoch == place.epoch, page.from != 0, page.from < place.last {
      // The two ways crossed: lines that are known already change nothing when they come again.
      page.from = place.last
    }
    guard let lines = board.receive(page, from: peer) else { return }
    carry(out: lines)
  }

  func carry(out lines: [NoticeLine]) {
    for line in lines { carry(out: line) }
  }

  private func carry(out line: NoticeLine) {
    remember(line)
    switch line.notice {
    case .keyEnded(_, let key):
      // A key never comes back.
      if line.stands { authority.end(key) }
    case .tenant(let tenant, let state, let created):
      if line.stands, state != .active { authority.end(tenant) } else { authority.letBack(tenant) }
      guard line.stands else { return }
      if state == .active { plane.eachShard { $0.ended.recreated[tenant] = created } }
      authority.submitHere(
        TokenRequest(
          .admin(actor: "cluster"),
          .dropGrantee(tenant, before: state == .deleted ? nil : created))
      ) { [node] result in
        if case .failure(let fault) = result {
          node.log.error("grants of a tenant that is gone stay", ["why": .of(fault)])
        }
      }
    case .granted(let channel, let tenant, let org):
      keep(GrantKey(channel: channel, tenant: tenant), org, granted: line.stands)
    case .slow(let tenant):
      if line.stands { slowElsewhere.insert(tenant) } else { slowElsewhere.remove(tenant) }
      if line.stands { authority.slowDown(tenant) }
    }
  }

  // MARK: accounts that move

  /// The accounts of tenants of these slots came here.
  func sayArrived(_ slots: Set<UInt16>) {
    let notices = authority.notices { slots.contains($0.slot) }
    let standing = Set(notices.map(\.subject))
    for slot in slots {
      // The slot was here a moment ago: notices that no longer stand ended elsewhere meanwhile.
      for old in partings.removeValue(forKey: slot)?.said ?? []
      where !standing.contains(old.subject) {
        takeBack(old)
      }
    }
    for notice in notices {
      // The last owner may have fallen silent before this node read its notice.
      switch notice {
      case .granted, .tenant: carry(out: NoticeLine(notice, stands: true))
      case .keyEnded where !board.stands(notice.subject):
        carry(out: NoticeLine(notice, stands: true))
      case .keyEnded, .slow: break
      }
      say(notice)
    }
  }

  /// The accounts of the slot are another node's, which gives from now on the notices that this one
  /// `said`. Until the other nodes have read its book, this one gives them too: no notice must seem
  /// taken back on the way. A notice that the new node does take back stands so much longer.
  func sayDeparted(_ slot: UInt16, _ said: [Notice]) {
    let said = said.filter { board.own.stands($0.subject) }
    if said.isEmpty { return }
    lastParting += 1
    let serial = lastParting
    partings[slot] = Parting(serial: serial, said: said)
    loop.schedule(after: ClusterTokens.parting) { [self] in
      guard partings[slot]?.serial == serial else { return }
      for old in partings.removeValue(forKey: slot)?.said ?? [] { takeBack(old) }
    }
  }

  private func takeBack(_ notice: Notice) {
    if board.say(notice, stands: false) { scheduleTelling() }
    if !board.stands(notice.subject) { carry(out: NoticeLine(notice, stands: false)) }
  }

  // MARK: copies of grants

  /// Reads the grants in the store from before this start. All of them, or none: a right that is
  /// not known cannot be taken back.
  func readGrants() throws(Fault) {
    let (first, end) = ([GrantRow.kind], [GrantRow.kind + 1])
    try unsafe node.store.scan(.state, from: first, to: end) { key, _ in
      if let grant = unsafe GrantKey(row: [UInt8](key)) { grants.insert(grant) }
      return true
    }
  }

  /// The channel's shard and the streams of this node look grants up in rows here, whoever's the channel is.
  private func keep(_ key: GrantKey, _ org: String, granted: Bool) {
    let row = GrantRow.key(channel: key.channel, tenant: key.tenant)
    var set = WriteSet()
    if granted {
      guard grants.insert(key).inserted else { return }
      set.put(.state, key: row, value: Array(org.utf8))
    } else {
      guard grants.remove(key) != nil else { return }
      set.delete(.state, key: row)
      // Loaded channels hear of the end at once, even if the disk is slow.
      authority.changeGrant(key.channel, key.tenant, granted: false)
    }
    grantWrites.append([])
    // A disk below `disk.min_free` must not keep a grant alive.
    node.store.submit(set, synced: false, reclaims: !granted) { [self] result in
      loop.post { [self] in
        if case .failure(let fault) = result {
          node.log.error("a grant of another node's channel cannot be kept", ["why": .of(fault)])
        }
        authority.changeGrant(key.channel, key.tenant, granted: granted)
        for waiting in grantWrites.removeFirst() { waiting() }
      }
    }
  }

  /// Calls `done` after the grant writes under way: a channel that is loaded earlier still reads the old row.
  private func afterGrantWrites(_ done: @escaping () -> Void) {
    if grantWrites.isEmpty { done() } else { grantWrites[grantWrites.count - 1].append(done) }
  }

  /// Ends copies of grants that no node's book has any more, once every book is read.
  func compareGrants() {
    let revision = map.revision
    guard isSaying, compared != revision,
      others.allSatisfy({ board.isWhole($0) || deposed.contains($0) })
    else { return }
    compared = revision
    for key in grants where !board.stands(.grant(key.channel, key.tenant)) {
      remember(NoticeLine(.granted(key.channel, key.tenant, org: ""), stands: false))
      keep(key, "", granted: false)
    }
    compareEnded()
  }
}

extension GrantKey {
  /// nil: not a grant row's key.
  init?(row key: [UInt8]) {
    guard key.count == 25, key[0] == GrantRow.kind else { return nil }
    self.init(
      channel: SlotRows.channel(key), tenant: TenantID(UInt64(bigEndianBytes: key[17..<25])))
  }
}
