internal import Base
internal import Digest
internal import Rights
internal import Trust
public import TrustMessages

extension TrustRequest.Kind {
  /// The account whose node decides; nil: the caller's own, or every node.
  var account: TenantID? {
    switch self {
    case .addRule(let new): new.tenant.isEmpty ? nil : TenantID(org: new.tenant)
    case .listRules(let query), .removeRules(let query), .testToken(let query):
      query.tenant.isEmpty ? nil : TenantID(org: query.tenant)
    case .exchange(let exchange): TenantID(org: accountName(of: exchange.tenant))
    case .checkRenewal(let query): TenantID(org: accountName(of: query.tenant))
    case .setGuest(let guest): TenantID(org: accountName(of: guest.tenant))
    case .admitSuccessor(let successor): TenantID(org: accountName(of: successor.tenant))
    case .proveTerms, .withdrawGrants: nil
    case .getPolicy(let query): query.tenant.isEmpty ? nil : TenantID(org: query.tenant)
    case .putPolicy(let upload): upload.tenant.isEmpty ? nil : TenantID(org: upload.tenant)
    case .restorePolicy(let tenant): TenantID(org: tenant.name)
    case .explainCall(let query): QueueName(query.skill).map { TenantID(org: $0.tenant) }
    case .describeAgent(let query): TenantID(org: query.tenant)
    case .signIn, .proveStanding, .reportOwnCertificate: nil
    case .reportCertificate(let report): RecordAddress(report.keyID)?.tenant
    case .listCertificates(let query): query.tenant.isEmpty ? nil : TenantID(org: query.tenant)
    case .noteVisit(let visit): TenantID(org: "@" + visit.peer)
    case .isKeyRevoked(let key): RecordAddress(key.name)?.tenant
    case .awaitSpread(let account): TenantID(org: account.name)
    case .removeAgain(let removal): TenantID(org: removal.account)
    case .storeKeys(let fetched): TenantID(org: fetched.tenant)
    case .export(let export), .unexport(let export): TenantID(org: "@" + export.peer)
    case .listExports, .listImports, .assertion, .getCard, .catalog, .nameCluster, .addPeer,
      .listPeers, .listGuests,
      .renewCard, .checkCall, .awaitPeers:
      .federation
    }
  }

  /// Whether its caller relies on a lasting effect.
  public var isChange: Bool {
    switch self {
    case .putPolicy, .restorePolicy, .removeAgain: true
    case .addRule, .removeRules, .reportCertificate, .reportOwnCertificate, .export, .unexport,
      .nameCluster, .addPeer, .setGuest,
      .withdrawGrants:
      true
    default: false
    }
  }

  /// Whether it makes records that an older node cannot enforce.
  public var requiresAllNodes: Bool {
    switch self {
    case .addRule, .nameCluster, .addPeer: true
    default: false
    }
  }

  func lock(own: TenantID) -> TokenEngine.Lock? {
    switch self {
    case .nameCluster, .addPeer, .renewCard, .withdrawGrants: .all
    case .signIn, .exchange, .storeKeys, .noteVisit, .admitSuccessor: .tenant(account ?? own)
    default: isChange ? .tenant(account ?? own) : nil
    }
  }
}

extension TokenEngine {
  /// Decides for a caller that has a credential of this cluster.
  func decideTrust(_ request: TrustRequest.Kind, _ caller: Caller, entropy: [UInt8], at now: Now)
    throws(Fault) -> Decision
  {
    let peers = accounts.peers
    switch request {
    case .addRule(let new):
      let account = try ruleOwner(new.tenant, caller)
      return try account.issuers.addRule(
        new, in: account, allowing: settings.allowedIssuers, caller, entropy: entropy, at: now)
    case .removeRules(let query):
      let account = try ruleOwner(query.tenant, caller)
      return try account.issuers.removeRules(query, in: account, caller, at: now)
    case .listRules(let query):
      let account = try ruleOwner(query.tenant, caller)
      return .trust(.rules(account.issuers.listRules(in: account, at: now)))
    case .testToken(let query):
      let account = try ruleOwner(query.tenant, caller)
      return .trust(.rules(try account.issuers.testToken(query, in: account, at: now)))
    case .export(let export):
      try caller.requireExporter(of: export)
      let peer = try peers.peer(export.peer)
      if !caller.isAdmin, peer.exports.catalogEntry(of: export.skill, at: now) == nil {
        try rightsBoard.requireSpaceToWithdraw(export)
      }
      return try peer.exports.add(
        export, in: account(peer.account.id), caller, entropy: entropy, at: now)
    case .unexport(let export):
      try caller.requireExporter(of: export)
      let peer = try peers.peer(export.peer)
      if peer.exports.catalogEntry(of: export.skill, at: now) == nil,
        peer.offer(of: export.skill, nil, rightsBoard.table) != nil
      {
        throw Fault(
          .conflict,
          "the policy of \(export.tenant) exports \(export.skill) to \(export.peer): remove its rule with "
            + "`posthouse policy deny`, or shut the partner out with `posthouse federation revoke`")
      }
      return try peer.exports.remove(export, in: account(peer.account.id), caller, at: now)
    case .listExports(let tenant):
      return .trust(
        .exports(try peers.listExports(of: tenant.name, caller, rightsBoard.table, at: now)))
    case .listImports(let skill):
      return .trust(.imports(try peers.listImports(of: skill.name, caller, at: now)))
    case .assertion(let asked):
      let made = try peers.assertion(
        asked, caller, signer: signingKeys.clusterSigner, seconds: settings.tokenSeconds,
        rights: rights, at: now)
      return .trust(.assertion(made))
    case .getPolicy(let query): return try getPolicy(query, caller)
    case .putPolicy(let upload): return try putPolicy(upload, caller, at: now)
    case .explainCall(let query): return try admitExplanation(query, caller)
    case .proveTerms: return try prove(caller, withTerms: true, at: now)
    case .proveStanding: return try prove(caller, withTerms: true, withStanding: true, at: now)
    case .signIn(let asked):
      return try issueToken(ttlSeconds: asked.ttlSeconds, scope: asked.scope, caller, at: now)
    case .reportCertificate(let report): return try reportCertificate(report, caller, at: now)
    case .reportOwnCertificate: return try reportOwnCertificate(caller, at: now)
    case .listCertificates(let query):
      return try listCertificates(of: query.tenant, caller, at: now)
    case .getCard: return .trust(.card(cardText(try peers.ownCard(), at: now)))
    case .exchange, .catalog:
      throw Fault(.unauthorized, "this call requires the token of an issuer or a peer")
    default: return try decideForAdmin(request, caller, entropy: entropy, at: now)
    }
  }

  /// The account of a caller that may manage issuers: as they let agents in, that takes the right to make any key.
  private func ruleOwner(_ tenant: String, _ caller: Caller) throws(Fault) -> Account {
    try caller.require(.keys)
    if caller.viaToken || caller.binding != nil {
      throw Fault(.forbidden, "issuers are managed with an API key that is not bound to an agent")
    }
    guard caller.hasSkill("*") else {
      throw Fault(.forbidden, "issuers are managed with an API key that may serve every skill")
    }
    let account = try subject(tenant.isEmpty ? nil : tenant, caller)
    guard account.record.isTenant else { throw Fault(.notFound, "no tenant of that name") }
    return account
  }

  /// The requests of operators and of nodes.
  private func decideForAdmin(
    _ request: TrustRequest.Kind, _ caller: Caller, entropy: [UInt8], at now: Now
  ) throws(Fault) -> Decision {
    try caller.requireAdmin()
    let peers = accounts.peers
    switch request {
    case .nameCluster(let card): return try nameCluster(card, caller, entropy: entropy, at: now)
    case .addPeer(let card):
      return try addPeer(
        TrustCard(text: card.text), replacing: card.replace, caller, entropy: entropy, at: now)
    case .restorePolicy(let tenant): return try restorePolicy(of: tenant.name, at: now)
    case .describeAgent(let query): return try describeAgent(query, at: now)
    case .listPeers: return .trust(.peers(peers.report(in: accounts, rightsBoard.table, at: now)))
    case .listGuests(let peer):
      return .trust(.guests(try peers.listGuests(of: peer.name, in: accounts)))
    case .setGuest(let guest):
      let peer = try peers.peer(of: guest)
      return try peer.guests.set(
        guest, in: account(peer.account.id), caller, entropy: entropy, at: now)
    case .storeKeys(let fetched):
      let account = try account(named: fetched.tenant)
      return account.issuers.storeKeys(fetched, in: account, caller)
    case .renewCard(let card):
      let later = try TrustCard(text: card.text)
      let peer = try peers.peer(later.name)
      return try peer.renewCard(later, in: account(peer.account.id), caller, at: now)
    case .noteVisit(let visit):
      let peer = try peers.peer(visit.peer)
      return try peer.visitors.note(visit, of: peer.account.id, entropy: entropy, at: now)
    case .isKeyRevoked(let key):
      let known: KeyRecord? = RecordAddress(key.name).flatMap {
        accounts[$0.tenant]?.keys[$0.record]
      }
      return .trust(.done(known?.revoked != nil))
    // The host waits for the other nodes, and for the peers.
    case .awaitSpread, .awaitPeers: return .trust(.spread(TrustSpread()))
    case .removeAgain(let removal): return try removeAgain(removal, caller, at: now)
    case .checkCall(let query):
      return .trust(.done(peers.mayCall(query, rightsBoard.table, at: now)))
    case .withdrawGrants(let successor): return successor.withdrawGrants(in: accounts, caller)
    case .admitSuccessor(let successor):
      let peer = try peers.peer(of: TrustGuest(tenant: successor.tenant))
      return peer.successors.admit(successor, of: peer.account.id)
    case .checkRenewal(let query):
      return .trust(
        .expiresUnix(try account(named: accountName(of: query.tenant)).renewals[query.session]))
    default: invariantFailure("not a request of operators or nodes")
    }
  }
}

extension Decision {
  static func trust(_ answer: TrustAnswer.Kind) -> Self { .answer(.trust(answer)) }
}

extension TokenAction {
  /// Whether an agent of another cluster may ask this: it joins channels, and as their admin lets others in.
  var isOpenToPeers: Bool {
    switch self {
    case .authenticate, .prove, .trust(.proveTerms), .trust(.proveStanding), .getChannel, .join,
      .getWelcome, .awaitWelcome,
      .pending, .awaitPending, .putWelcome, .putWelcomes, .refuseJoin:
      true
    default: false
    }
  }
}
