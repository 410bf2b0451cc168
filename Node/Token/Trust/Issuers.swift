internal import Base
internal import Trust
internal import TrustMessages

/// A tenant's issuers and their rules. Its decisions are for a caller that may manage them.
///
/// All rules for one issuer share a source of keys. An API key may change that source only if it has at least the scopes and
/// the lifetime of each of those rules. A new rule inherits a custom source only from a rule with at least its own scopes and
/// lifetime.
struct Issuers {
  /// The records with the issuers' keys, by URL. One outlasts rules that expire.
  private var sources: [[UInt8]: KeyRecord] = [:]
  /// Also revoked and expired ones.
  private var ruleRecords: [RecordID: KeyRecord] = [:]
  /// Why the last fetch of a source's keys has failed. Not persisted.
  private var fetchErrors: [RecordID: String] = [:]

  // MARK: state

  mutating func put(_ record: KeyRecord) {
    if let issuer = record.issuer { sources[Array(issuer.url.utf8)] = record }
    if record.rule != nil { ruleRecords[record.id] = record }
  }

  mutating func drop(_ record: KeyRecord) {
    if let url = record.issuer?.url, source(url)?.id == record.id { sources[Array(url.utf8)] = nil }
    ruleRecords[record.id] = nil
    fetchErrors[record.id] = nil
  }

  /// `fault` nil: the fetch has succeeded.
  mutating func receiveFetched(_ fault: Fault?, from source: RecordID) {
    guard sources.values.contains(where: { $0.id == source }) else { return }
    fetchErrors[source] = fault.map { "\($0)" }
  }

  func source(_ url: String) -> KeyRecord? { sources[Array(url.utf8)] }

  /// nil: the last fetch has succeeded, none was made, or the keys are fixed.
  func fetchError(of source: KeyRecord) -> String? {
    source.issuer?.hasFixedKeys == true ? nil : fetchErrors[source.id]
  }

  /// The active rules, oldest first.
  func rules(at now: Now) -> [(key: KeyRecord, value: TrustRule)] {
    ruleRecords.values.active(\.rule, at: now)
  }

  /// What there is to say about the keys of the issuers that have an active rule.
  func reports(tenant: String, at now: Now) -> [TrustIssuerReport] {
    Set(rules(at: now).map(\.value.issuer)).compactMap(source).compactMap {
      $0.issuer?.report(tenant: tenant, fetchError: fetchError(of: $0) ?? "")
    }
  }

  // MARK: decisions

  func view(
    _ id: RecordID, _ rule: TrustRule, in account: Account, of issuer: KeyRecord? = nil
  ) -> TrustRuleView {
    let record = issuer ?? self.source(rule.issuer)
    let source = record?.issuer ?? TrustIssuer()
    return TrustRuleView(
      id: "\(RecordAddress(tenant: account.record.id, record: id))", rule: rule,
      keySource: source.hasFixedKeys
        ? "fixed" : source.jwksUrl.isEmpty ? "discovery" : source.jwksUrl,
      keyIds: source.keys.map(\.id), error: record.flatMap(fetchError) ?? "",
      skippedKeys: source.skippedKeys)
  }

  /// A rule that exists already stays, with its streams; only its issuer's keys change.
  func addRule(
    _ new: TrustNewRule, in account: Account, allowing allowed: AllowedUrls, _ caller: Caller,
    entropy: [UInt8], at now: Now
  ) throws(Fault)
    -> Decision
  {
    var rule = new.rule ?? TrustRule()
    if rule.agent.isEmpty { rule.agent = "{sub}" }
    _ = try KeyBinding(rule.sample())
    let scopes = try scopes(of: rule, caller)
    rule.scopes = scopes.names
    let issuer = try issuerRecord(
      for: new, allowing: allowed, id: RecordID(entropy, at: 0), at: now)
    var change = Change(mutations: [.putKey(account.record.id, issuer)])
    let rules = rules(at: now)
    var key = KeyRecord(RecordID(entropy, at: 8), .rule(rule), scopes: scopes, at: now)
    // A rule expires no later than the key that makes it.
    key.expires = caller.principal.flatMap { account.keys[$0.key]?.expires }
    if let old = source(rule.issuer), old.issuer != issuer.issuer {
      // Whoever chooses the keys can sign tokens for every rule of the issuer.
      for other in rules where other.value.issuer == rule.issuer {
        try caller.require(other.key.scopes, to: "change the keys of the issuer's rules")
        guard other.key.expires ?? .distantFuture <= key.expires ?? .distantFuture else {
          throw Fault(.forbidden, "a key cannot change the keys of a rule that outlives it")
        }
      }
      if old.issuer?.losesKeys(to: issuer.issuer) == true {
        change.logRemoval(of: [.issuerKeys(old.id)], in: account, at: now)
      }
      change.effects.append(
        caller.audit(
          "issuer.keys", "\(rule.issuer) for \(account.record.org)", from: old.issuer,
          to: issuer.issuer))
    }
    // Whoever has chosen the present source is known to have the rights of the present rules, and no more.
    if try TrustIssuer(new) == nil,
      issuer.issuer?.hasSameSource(as: TrustIssuer(url: rule.issuer)) == false,
      !rules.contains(where: {
        $0.value.issuer == rule.issuer && $0.key.scopes.isSuperset(of: scopes)
          && $0.key.expires ?? .distantFuture >= key.expires ?? .distantFuture
      })
    {
      throw Fault(
        .conflict,
        "the issuer's keys were chosen for rules with fewer scopes or a shorter life: "
          + "name their source with this rule, or remove the issuer first")
    }
    if let same = rules.first(where: { $0.value == rule && $0.key.expires == key.expires }) {
      key = same.key
    } else {
      guard rules.count < TrustLimits.rules else {
        throw Fault(.conflict, "the tenant has \(TrustLimits.rules) rules: remove one")
      }
      change.mutations += try account.spaceForKey(at: now) + [.putKey(account.record.id, key)]
    }
    change.mutations += dropIssuers(of: account, keeping: rules.map(\.value) + [rule], at: now)
    let made = view(key.id, rule, in: account, of: issuer)
    change.reply = .trust(.rules(TrustRules(rules: [made])))
    let values: [AuditValue] =
      AuditValue.changes(from: nil, to: key.auditFacts)
      + AuditValue.changes(
        from: source(rule.issuer)?.issuer?.auditFacts, to: issuer.issuer?.auditFacts)
    change.effects.append(
      caller.audit(
        "issuer.add", "\(rule.issuer) for \(account.record.org), rule \(made.id)", values))
    return .change(change)
  }

  private func scopes(of rule: TrustRule, _ caller: Caller) throws(Fault) -> Scopes {
    let offered: Scopes = [.channels, .invites, .usage]
    guard let scopes = rule.scopes.isEmpty ? [.channels, .invites] : Scopes(names: rule.scopes),
      offered.isSuperset(of: scopes)
    else { throw Fault(.badRequest, "a rule's scopes are some of: \(offered.claim)") }
    try caller.require(scopes, to: "give it to a rule")
    return scopes
  }

  private func issuerRecord(
    for new: TrustNewRule, allowing allowed: AllowedUrls, id: RecordID, at now: Now
  )
    throws(Fault) -> KeyRecord
  {
    let url = new.rule?.issuer ?? ""
    let old = source(url)
    let isUsed = rules(at: now).contains { $0.value.issuer == url }
    var issuer = try TrustIssuer(new) ?? (isUsed ? old?.issuer : nil) ?? TrustIssuer(url: url)
    if !issuer.hasFixedKeys {
      try allowed.require(issuer.firstUrl)
      if let known = old?.issuer, known.hasSameSource(as: issuer) { issuer = known }
    }
    return KeyRecord(old?.id ?? id, .issuer(issuer), at: now)
  }

  private func dropIssuers(of account: Account, keeping rules: [TrustRule], at now: Now)
    -> [Mutation]
  {
    let used = Set(rules.map(\.issuer))
    return sources.values.active(\.issuer, at: now).filter { !used.contains($0.value.url) }.map {
      .dropKey(account.record.id, $0.key.id)
    }
  }

  func listRules(in account: Account, at now: Now) -> TrustRules {
    TrustRules(
      rules: rules(at: now).map { view($0.key.id, $0.value, in: account) })
  }

  func removeRules(_ query: TrustRuleQuery, in account: Account, _ caller: Caller, at now: Now)
    throws(Fault) -> Decision
  {
    var change = Change(mutations: [])
    var removed = TrustRules()
    var left = [TrustRule]()
    for (key, rule) in rules(at: now) {
      let shown = view(key.id, rule, in: account)
      guard query.rule == shown.id || query.rule == rule.issuer else {
        left.append(rule)
        continue
      }
      removed.rules.append(shown)
      change.revoke(key, of: account.record.id, at: now)
      change.mutations += account.invites(madeBy: key.id).map { .dropInvite(account.record.id, $0) }
      change.effects.append(
        caller.audit(
          "issuer.remove", "\(rule.issuer) for \(account.record.org), rule \(shown.id)", from: key,
          to: nil)
      )
    }
    if removed.rules.isEmpty {
      throw Fault(.notFound, "the tenant has no issuer or rule \(quoted(query.rule))")
    }
    change.mutations += dropIssuers(of: account, keeping: left, at: now)
    change.reply = .trust(.rules(removed))
    return .change(change)
  }

  /// Stores fetched keys, so that a restart or a failover does not depend on the issuer.
  func storeKeys(_ fetched: TrustFetchedKeys, in account: Account, _ caller: Caller) -> Decision {
    guard let issuer = fetched.issuer, var record = source(issuer.url),
      record.issuer?.hasSameSource(as: issuer) == true, record.issuer != issuer
    else { return .trust(.done(false)) }
    record.role = .issuer(issuer)
    var change = Change(.done(true))
    change.mutations = [.putKey(account.record.id, record)]
    change.effects = [
      caller.audit(
        "issuer.keys", "\(issuer.url) for \(fetched.tenant)", from: source(issuer.url)?.issuer,
        to: issuer)
    ]
    return .change(change)
  }
}

extension TrustIssuer {
  /// Whether a token that this issuer accepts may be refused by the next one.
  fileprivate func losesKeys(to next: TrustIssuer?) -> Bool {
    guard let next, hasFixedKeys else { return next?.hasSameSource(as: self) != true }
    return !keys.allSatisfy(next.keys.contains)
  }
}

extension KeyBinding {
  init(_ rule: TrustRule) throws(Fault) {
    try self.init(agent: rule.agent, publish: rule.publish, read: rule.read)
  }
}
