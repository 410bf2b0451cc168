internal import Base
internal import Digest
internal import Json
internal import Rights
internal import Trust
internal import TrustMessages

// Every caller is judged by its certificates and its tenant's policy before its request is decided.
extension TokenEngine {
  var rights: RightsTable { rightsBoard.table }

  /// Returns the bound name, or the patterns to which a policy of this root ties a credential's key.
  func names(of key: KeyRecord, in account: Account, root: String) -> [String] {
    if let binding = key.binding { return [binding.agent] }
    return key.isOfCredential
      ? account.certificates[key.id, default: []].filter { $0.root == root }.map(\.party.name) : []
  }

  /// Returns the caller of a request with its standing.
  mutating func certifiedCaller(of request: TokenRequest, at now: Now) throws(Fault) -> Caller {
    var caller: Caller = try caller(request.caller, at: now)
    guard let principal = caller.principal else { return caller }
    caller.standing = try caller.standing?.admitted(by: rights, at: now.wall)
    if let key = caller.key, !principal.isOfPeer {
      if let proof = request.action.signInProof, case .bearer(let text, _) = request.caller {
        let seen = try SeenCertificate(proof, bearer: text, tenant: principal.org, at: now)
        caller.certificate = accounts[principal.account]?.registered(seen, with: key.id)
        if case .trust(.signIn) = request.action {
          accounts[principal.account]?.noteUse(of: seen, with: key.id, at: now)
        }
      }
      let judge: KeyJudge = KeyJudge(
        account: try account(principal.account), key: key, binding: caller.binding, rights: rights,
        now: now)
      try caller.certify(for: request.action, by: judge)
    }
    if caller.binding == nil, let name = request.action.namedAgent {
      try caller.standing?.require(agent: name)
    }
    return caller
  }

  /// Returns the rows that record a sign-in with a certificate. They go with the write that counts the token.
  func recordingSignIn(
    _ certificate: SeenCertificate?, with key: KeyRecord, in account: Account, at now: Now
  )
    -> [Mutation]
  {
    guard var seen = certificate else { return [] }
    seen.lastSeenUnix = now.wall.unixSeconds
    return account.recording(seen, with: key, under: rights.policies[account.record.org], at: now)
      ?? []
  }

  /// Returns the standing of an agent that exchanges a token, and the certificate to record. `key` is its rule or its
  /// guest's key.
  func standing(
    exchanging verified: VerifiedToken, _ asked: TrustExchange, key: KeyRecord, binding: KeyBinding,
    at now: Now
  ) throws(Fault) -> (standing: Standing, certificate: SeenCertificate?) {
    let account: Account = try account(verified.account)
    let tenant: String = QualifiedName(asked.tenant)?.name ?? asked.tenant
    let seen: SeenCertificate? = try asked.proof.map { proof throws(Fault) in
      account.registered(
        try SeenCertificate(proof, bearer: verified.text, tenant: tenant, at: now), with: key.id)
    }
    guard account.record.isTenant else {
      let party: Party = Party(
        tenant: asked.tenant, name: binding.agent, issuedUnix: key.created.unixSeconds)
      let guest: Standing = try guestStanding(party, asserted: verified.token.claims, proving: seen)
      return (try guest.admitted(by: rights, at: now.wall), nil)
    }
    let judge: KeyJudge = KeyJudge(
      account: account, key: key, binding: binding, rights: rights, now: now)
    let standing: Standing =
      if let seen { try judge.standing(proving: seen, as: "") } else { try judge.withoutProof() }
    try judge.requireCertificate(of: standing)
    return (standing, standing.fingerprint.isEmpty ? nil : seen)
  }

  /// The home cluster's word counts. Only if that names no certificate, as an older cluster's does not, the guest's own
  /// proof adds one.
  private func guestStanding(_ party: Party, asserted: JsonValue, proving seen: SeenCertificate?)
    throws(Fault) -> Standing
  {
    let stated: Standing? = try Standing.read(asserted, tenant: party.tenant, agent: party.name)
    var standing: Standing = (stated ?? Standing(party)).asGuest(named: party.name)
    guard standing.fingerprint.isEmpty, let seen, seen.certificate.agent.matches(party.name) else {
      return standing
    }
    var shown: Party = Party(seen.certificate, tenant: party.tenant, name: party.name)
    shown.expiresUnix = standing.capping(shown.expiresUnix)
    standing.party.expiresUnix = shown.expiresUnix
    standing.unverified = shown
    standing.fingerprint = seen.certificate.fingerprint
    return standing
  }
}

extension Caller {
  fileprivate mutating func certify(for action: TokenAction, by judge: KeyJudge) throws(Fault) {
    var found: Standing
    if let certificate {
      found = try judge.standing(proving: certificate, as: action.signInProof?.agent ?? "")
      if found.fingerprint.isEmpty { self.certificate = nil }
    } else if let standing, !standing.fingerprint.isEmpty || !judge.key.isApiKey {
      found = standing
      // The key's list may have been narrowed since the token was issued.
      if !(judge.key.isOfCredential && found.isCertified) {
        found.skills = found.skills?.intersection(judge.key.skills)
      }
    } else {
      found = try judge.withoutProof()
    }
    if action.makesToken { try judge.requireCertificate(of: found) }
    if found.fingerprint.isEmpty || !found.party.root.isEmpty {
      certifiedSkills =
        found.isCertified ? found.skills.map { [$0] } ?? [] : judge.liveCertificates.map(\.skills)
    }
    standing = found
    binding = judge.binding(for: found)
  }
}

extension TokenAction {
  fileprivate var signInProof: TrustSignInProof? {
    switch self {
    case .trust(.signIn(let asked)): asked.proof
    case .trust(.assertion(let asked)): asked.proof
    case .trust(.proveStanding(let query)): query.proof
    case .trust(.reportOwnCertificate(let proof)): proof
    default: nil
    }
  }

  fileprivate var makesToken: Bool {
    switch self {
    case .issueToken, .trust(.signIn), .trust(.assertion): true
    case .trust(.proveStanding(let query)): query.isForToken
    default: false
    }
  }

  /// The agent as which the caller wants to act.
  fileprivate var namedAgent: String? {
    switch self {
    case .claimChannel(_, let name, _), .join(_, _, _, let name), .registerAgent(let name, _),
      .changeAgent(let name, _), .endAgent(let name), .addKeyPackages(let name, _, _),
      .countKeyPackages(let name), .endKeyPackages(let name):
      name
    case .trust(.assertion(let asked)): asked.agent
    default: nil
    }
  }

  /// The question who the caller is, with its standing.
  public static func proveStanding(polling: Bool) -> TokenAction {
    .trust(.proveStanding(TrustStandingQuery(isPoll: polling)))
  }
}
