internal import Base
internal import Digest
internal import Rights
internal import Trust
internal import TrustMessages

/// Another cluster: its card, the exports to it, its guests, and what polling it has shown.
///
/// One node at a time holds all peers' accounts, and they fail over like a tenant's. Until then no guest can sign in. A peer
/// starts with the quota of a new tenant, may fill a quarter of a queue, and its polls count against its limit of calls. A
/// refused sign-in counts against that quota only if the peer has too many guests, or while a reused name is being cleared.
///
/// After a restore, a peer that the backup lacks is gone, a `federation admit` may have to be repeated, and an export whose key
/// the backup lacks must be withdrawn by hand.
struct Peer {
  var account: TenantRecord
  /// nil: its row is not loaded yet, or is damaged.
  private(set) var cardRecord: KeyRecord?
  private(set) var exports = Exports()
  private(set) var guests = Guests()
  private(set) var successors = Successors()
  private(set) var visitors: Visitors = Visitors()
  var homeKeys: HomeKeys = HomeKeys()

  /// Why the last poll has failed. This and the following are not persisted.
  private var fetchError: String?
  /// Wall clock.
  private var answeredAt: Instant?
  /// Its exports to this cluster.
  private var catalog: [TrustExport] = []
  /// The seconds by which its clock is ahead; nil: not measured yet.
  private var clockSkew: Int64?

  init(_ account: TenantRecord) { self.account = account }

  var card: TrustCard { cardRecord?.card ?? TrustCard() }
  var signer: Signer? {
    cardRecord.map { Signer(account: account, record: $0, fetchError: fetchError) }
  }

  mutating func put(_ record: KeyRecord) {
    if record.card != nil { cardRecord = record }
    exports.put(record)
    guests.put(record)
    successors.put(record)
    visitors.put(record)
  }

  mutating func drop(_ record: KeyRecord) {
    if record.id == cardRecord?.id { cardRecord = nil }
    exports.drop(record)
    guests.drop(record)
    successors.drop(record)
    visitors.drop(record)
  }

  /// `card`: the record that the poll went by, which may be a removed peer's.
  mutating func receiveFetched(
    _ result: Result<[TrustExport], Fault>, for card: RecordID, at now: Now
  ) {
    guard card == cardRecord?.id else { return }
    switch result {
    case .failure(let fault): fetchError = "\(fault)"
    case .success(let exports):
      fetchError = nil
      answeredAt = now.wall
      catalog = exports
    }
  }

  /// Its clock showed `seconds` between `asked` and now. The skew is the smallest that explains this, so delay is none.
  mutating func receiveClock(_ seconds: Int64, asked: Instant, at now: Now) {
    let shown = max(0, seconds)
    clockSkew = shown - max(asked.unixSeconds, min(shown, now.wall.unixSeconds))
  }

  /// See `Successors.waiting`. A clock that is not measured counts as slow, which withdraws more.
  func successor(_ token: ForeignToken, of tenant: String, at now: Now) throws(Fault)
    -> TrustSuccessor?
  {
    try successors.waiting(token, of: tenant, skew: clockSkew ?? -TrustLimits.clockSeconds, at: now)
  }

  /// Answers the sign-in of a successor that is not admitted. The first one ends its predecessors' tokens and exports.
  func meet(_ successor: TrustSuccessor, in account: Account, entropy: [UInt8], at now: Now)
    throws(Fault) -> Decision
  {
    let known = successors[successor.tenant]
    if known?.successor == successor { return .trust(.successor(successor)) }
    var change = Change(.successor(successor))
    if now.wall < successor.cutoff + Successors.overlap {
      guests.revokeTokens(of: successor.tenant, in: account, into: &change, at: now)
    }
    exports.withdraw(
      from: successor, in: account, firstID: RecordID(entropy, at: 8), into: &change, at: now)
    if known == nil { change.mutations += try account.spaceForKey(at: now) }
    let record = KeyRecord(known?.id ?? RecordID(entropy, at: 0), .successor(successor), at: now)
    change.mutations.append(.putKey(account.record.id, record))
    change.effects.append(
      .audit(action: "guest.new_tenant", actor: "node", subject: successor.tenant))
    return .change(change)
  }

  /// Answers its poll. A page has all that the peer may know; the host adds the skills' records and leaves out what is unchanged.
  func answer(_ query: TrustCatalogQuery, _ rights: RightsTable, at now: Now) throws(Fault)
    -> TrustAnswer.Kind
  {
    if !query.schemas.isEmpty {
      let stored: TrustExport? = exports.catalogEntry(of: query.schemas, at: now)
      guard let export = offer(of: query.schemas, stored, rights) else {
        throw Fault(.notFound, "\(quoted(query.schemas)) is not exported to \(card.name)")
      }
      return .catalog(TrustCatalogPage(peer: card.name, offers: [TrustOffer(export: export)]))
    }
    let all = TrustExports(exports: offers(rights, at: now))
    if query.since == nil { return .exports(all) }
    return .catalog(
      TrustCatalogPage(
        peer: card.name, offers: all.exports.map { TrustOffer(export: $0) },
        revoked: TrustNames(names: guests.revokedNames)))
  }

  /// Its catalog, unless it is suspended or has long been silent.
  func imports(at now: Now) -> [TrustExport] {
    let isRecent = now.wall - (answeredAt ?? .zero) < .seconds(Int64(Limits.originTimeoutSeconds))
    return account.state == .active && isRecent ? catalog : []
  }

  /// Follows a rotation of its keys.
  func renewCard(_ later: TrustCard, in stored: Account, _ caller: Caller, at now: Now)
    throws(Fault) -> Decision
  {
    guard var record = cardRecord else { throw .noAccount(account.org) }
    let renewed = try card.renewed(by: later)
    var change = Change(.done(true))
    // A peer that rotates without end must not push other accounts' revocations out of the nodes' histories.
    if stored.tombstoneSpace > 0 {
      change.logRemovedKeys(of: record, keeping: renewed.keys, in: stored, at: now)
    }
    record.role = .card(renewed)
    change.mutations.append(.putKey(account.id, record))
    change.effects.append(caller.audit("peer.keys", card.name, from: card, to: renewed))
    return .change(change)
  }

  func view(_ guests: [TrustGuest], today: UsageCount, _ rights: RightsTable, at now: Now)
    -> TrustPeer
  {
    let since = (now.wall + .seconds(-TrustLimits.guestSeconds)).nanoseconds
    let state = fetchError != nil ? "down" : answeredAt == nil ? "unknown" : "up"
    return TrustPeer(
      card: TrustCard(name: card.name, urls: card.urls),
      state: account.state == .active ? state : "suspended", error: fetchError ?? "",
      lastContactUnixNs: answeredAt?.nanoseconds ?? 0,
      exports: UInt32(exports.count(at: now) + policyExports(rights).count),
      imports: UInt32(catalog.count),
      guests: UInt32(guests.count { !$0.revoked && $0.lastSeenUnixNs > since }),
      messagesToday: today.messages, bytesToday: today.bytes, clockSkewSeconds: clockSkew)
  }
}
