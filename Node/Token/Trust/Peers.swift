internal import Base
internal import Digest
internal import Json
internal import Rights
internal import Trust
internal import TrustMessages

/// This cluster's card and its peers. Empty on every node but that of `TenantID.federation`.
struct Peers {
  /// The record of this cluster's card.
  private var own: KeyRecord?
  /// By account, without removed peers.
  private var byID: [TenantID: Peer] = [:]

  // MARK: state

  subscript(account: TenantID) -> Peer? {
    get { byID[account] }
    _modify { yield &byID[account] }
  }

  mutating func put(_ account: TenantRecord) {
    guard !account.isTenant, account.id != .federation else { return }
    guard account.state != .deleted else { return forget(account.id) }
    byID[account.id, default: Peer(account)].account = account
  }

  mutating func put(_ record: KeyRecord, of account: TenantID) {
    if account == .federation, record.card != nil { own = record }
    byID[account]?.put(record)
  }

  mutating func forget(_ account: TenantID) {
    if account == .federation { own = nil }
    byID[account] = nil
  }

  /// By name.
  var all: [Peer] {
    byID.values.filter { $0.cardRecord != nil }.sorted { $0.account.org < $1.account.org }
  }

  func peer(_ name: String) throws(Fault) -> Peer {
    guard isClusterName(name), let peer = byID[TenantID(org: "@" + name)], peer.card.name == name
    else { throw Fault(.notFound, "\(quoted(name)) is not a peer of this cluster") }
    return peer
  }

  func peer(of asked: TrustGuest) throws(Fault) -> Peer {
    guard let home = QualifiedName(asked.tenant), isOrgName(home.name),
      asked.agent.utf8.count <= Limits.identityBytes
    else {
      throw Fault(.badRequest, "a guest is named tenant/agent@cluster, or tenant@cluster")
    }
    return try peer(home.cluster)
  }

  // MARK: cards

  func cardID(of account: TenantID) -> RecordID? {
    account == .federation ? own?.id : byID[account]?.cardRecord?.id
  }

  func ownCard() throws(Fault) -> TrustCard {
    guard let card = own?.card else {
      throw Fault(
        .notFound,
        "this cluster has no name yet: `federation add --as NAME` or `federation card NAME` gives it one"
      )
    }
    return card
  }

  /// Empty fields of `asked` stay as they are.
  func ownCard(changedBy asked: TrustCard) throws(Fault) -> TrustCard {
    var card = asked.name.isEmpty ? try ownCard() : (try? ownCard()) ?? TrustCard()
    if !asked.name.isEmpty, asked.name != card.name {
      guard all.isEmpty else {
        throw Fault(
          .conflict,
          "peers know this cluster as \(card.name): remove them before it gets another name")
      }
      card.name = asked.name
    }
    if !asked.urls.isEmpty { card.urls = asked.urls }
    // One empty certificate stands for the system's CAs.
    if !asked.authorities.isEmpty { card.authorities = asked.authorities.filter { !$0.isEmpty } }
    try card.check()
    return card
  }

  /// Throws unless an operator may add this card.
  func requireAcceptable(_ card: TrustCard, replacing: Bool, at now: Now) throws(Fault) {
    guard try card.name != ownCard().name else {
      throw Fault(.badRequest, "the card has this cluster's own name: add the other cluster's card")
    }
    let known = try? peer(card.name).card
    if let known, !replacing, !known.sharesKey(with: card) {
      throw Fault(
        .conflict,
        "the card shares no key with the peer \(card.name) at \(known.urls.joined(separator: ",")), "
          + "so it may be another cluster's: "
          + "if that peer's operator confirms the card, add it with --replace, "
          + "and it gets the peer's exports and grants"
      )
    }
    // A date in the future says nothing about which card is the later one.
    if replacing, known?.issuedUnix ?? 0 > now.wall.unixSeconds + TrustLimits.clockSeconds {
      return
    }
    if let known, card.issuedUnix < known.issuedUnix, !card.keys.allSatisfy(known.keys.contains) {
      throw Fault(
        .conflict, "the card has keys that \(card.name) has retired since: ask for its present card"
      )
    }
    guard known != nil || all.count < TrustLimits.peers else {
      throw Fault(.conflict, "the cluster has \(TrustLimits.peers) peers")
    }
  }

  // MARK: tokens

  /// A peer speaks only for the tenants that end in its name.
  func signer(of token: ForeignToken, for tenant: String) -> Signer? {
    accountName(of: tenant) == "@" + token.issuer ? (try? peer(token.issuer))?.signer : nil
  }

  func verify(_ token: ForeignToken, for tenant: String, at now: Now) throws(Fault) -> VerifiedToken
  {
    guard let signer = signer(of: token, for: tenant) else { throw .untrusted(token, for: tenant) }
    return try signer.verify(token, audiences: [ownCard().name], at: now)
  }

  /// Tells a peer who an agent of this cluster is. A key's patterns go along, as far as they end in the peer's name.
  func assertion(
    _ asked: TrustAssertionRequest, _ caller: Caller, signer: ClusterSigner, seconds: Int64,
    rights: RightsTable,
    at now: Now
  ) throws(Fault)
    -> TrustAssertion
  {
    try caller.require(.channels)
    guard let principal = caller.principal else {
      throw Fault(.badRequest, "an operator is no agent")
    }
    let tenant = principal.org
    let peer = try peer(asked.peer)
    let card = peer.card
    guard peer.account.state == .active else {
      throw Fault(.forbidden, "peer \(card.name) is suspended")
    }
    let binding = if let own = caller.binding { own } else { try KeyBinding(agent: asked.agent) }
    try binding.require(agent: asked.agent)
    let lists = [binding.publish, binding.read].map { $0.compactMap { $0.text(at: card.name) } }
    guard binding.coversAllChannels || !lists.joined().isEmpty else {
      throw Fault(
        .forbidden, "the key of agent \(binding.agent) has no pattern that ends in @\(card.name)")
    }
    var claims: [JsonMember] = [
      ("tenant", .string(tenant)), ("sub", .string(binding.agent)), ("publish", .strings(lists[0])),
      ("read", .strings(lists[1])),
    ]
    var visit = TrustVisit(tenant: tenant, peer: card.name)
    if let terms = caller.terms {
      visit.keyID = RecordAddress(tenant: principal.tenant, record: principal.key).description
      visit.tenantCreatedUnixNs = terms.recreated?.nanoseconds ?? 0
      claims.append((HomeKeys.claim, .string(visit.keyID)))
      claims.append(
        (Successors.claim, .integer((terms.recreated ?? .zero).nanoseconds / 1_000_000)))
    }
    let guest: Standing? = try caller.standing?.asGuest(named: binding.agent).admitted(
      by: rights, at: now.wall)
    claims += guest?.claims(agent: binding.agent) ?? []
    let expiry: Int64 = (caller.terms?.expires ?? .distantFuture).unixSeconds
    let left: Int64 = (guest?.capping(expiry) ?? expiry) - now.wall.unixSeconds
    // A key's token is accepted for a while after its expiry, as nodes' clocks differ.
    guard left > 0 else { throw Fault(.tokenExpired, "the presented key or token has expired") }
    let own = try ownCard().name
    let token = signer.assert(
      claims, by: own, to: card.name, at: now.wall.unixSeconds,
      seconds: min(seconds, left, TrustLimits.guestSeconds))
    return TrustAssertion(token: token, tenant: "\(tenant)@\(own)", peer: card, visit: visit)
  }

  // MARK: exports

  /// The query may name several skills, with spaces between them, and all must be exported.
  func mayCall(_ query: TrustCallQuery, _ rights: RightsTable, at now: Now) -> Bool {
    guard let guest = QualifiedName(query.tenant), let peer = try? peer(guest.cluster)
    else { return false }
    return query.skill.split(separator: " ", omittingEmptySubsequences: false).allSatisfy {
      peer.admits(guest.name, to: String($0), rights, at: now)
    }
  }

  /// Revokes the exports of a deleted tenant; of one that was created again, those from before.
  func revokeExports(of tenant: TenantID, before: Instant?, into change: inout Change, at now: Now)
  {
    for peer in all {
      for record in peer.exports.records(of: tenant, before: before ?? .distantFuture, at: now) {
        change.revoke(record, of: peer.account.id, at: now)
      }
    }
  }

  // MARK: lists

  /// `tenant` empty: all that the caller may see.
  func listExports(of tenant: String, _ caller: Caller, _ rights: RightsTable, at now: Now)
    throws(Fault) -> TrustExports
  {
    try caller.require(.invites)
    let isShown: (TrustExport) -> Bool = {
      (tenant.isEmpty || $0.tenant == tenant) && caller.mayExport($0)
    }
    let exports = all.flatMap { peer in
      peer.exports.all(at: now, where: isShown) + peer.policyExports(rights).filter(isShown)
    }
    return TrustExports(exports: exports)
  }

  /// The peers' skills of this name that the caller's tenant may call.
  func listImports(of skill: String, _ caller: Caller, at now: Now) throws(Fault) -> TrustImports {
    try caller.require(.channels)
    var out = TrustImports(cluster: (try? ownCard())?.name ?? "")
    let ending = Array("/\(skill)".utf8)
    for peer in all {
      out.peers.append(peer.card.name)
      for var export in peer.imports(at: now)
      where export.skill.utf8.suffix(ending.count).elementsEqual(ending)
        && caller.principal.map({ export.admits($0.org) }) ?? true
      {
        export.callers = []
        export.agents = []
        if out.skills.count < Limits.listRows { out.skills.append(export) }
      }
    }
    return out
  }

  /// `name` empty: of all peers.
  func listGuests(of name: String, in accounts: Accounts) throws(Fault) -> TrustGuests {
    let peers = name.isEmpty ? all : [try peer(name)]
    let guests = peers.flatMap { accounts[$0.account.id].map($0.guests.all) ?? [] }
    return TrustGuests(guests: guests.sorted { ($0.tenant, $0.agent) < ($1.tenant, $1.agent) })
  }

  func report(in accounts: Accounts, _ rights: RightsTable, at now: Now) -> TrustPeers {
    var out = TrustPeers(cluster: own?.card?.name ?? "")
    for peer in all {
      guard let account = accounts[peer.account.id] else { continue }
      let guests = peer.guests.all(in: account)
      out.peers.append(
        peer.view(guests, today: account.used(UsageRow.day(now.wall)), rights, at: now))
      out.guests = Array(
        (out.guests + guests).sorted { $0.lastSeenUnixNs > $1.lastSeenUnixNs }.prefix(20))
    }
    return out
  }
}
