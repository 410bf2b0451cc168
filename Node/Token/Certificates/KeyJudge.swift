internal import Base
internal import Rights

/// Joins an API key or an issuer's rule with certificates (docs/specification/sign-in.md).
struct KeyJudge {
  let account: Account
  let key: KeyRecord
  /// The binding of the key, or the one that the rule has made from a token.
  let binding: KeyBinding?
  let rights: RightsTable
  let now: Now

  var policy: TenantPolicy? { rights.policies[account.record.org] }

  /// The verified certificates of a credential's key that are in force.
  var liveCertificates: [SeenCertificate] {
    guard key.isOfCredential else { return [] }
    return account.certificates[key.id, default: []].filter {
      $0.isVerified(under: policy)
        && (try? Standing($0.party).admitted(by: rights, at: now.wall)) != nil
    }
  }

  /// Returns the standing of a caller that proves no certificate.
  func withoutProof() throws(Fault) -> Standing {
    var standing: Standing = Standing(
      Party(
        tenant: account.record.org, name: binding?.agent ?? "", issuedUnix: key.created.unixSeconds)
    )
    standing.skills = key.skills
    guard account.isTied(key, under: policy) else {
      return try standing.admitted(by: rights, at: now.wall)
    }
    let live: [SeenCertificate] = liveCertificates
    guard let newest = live.max(by: { $0.isOlder(than: $1) }) else { throw lapse }
    let own: [SeenCertificate] = live.filter { $0.certificate.agent == newest.certificate.agent }
    standing.party.name = binding?.agent ?? newest.party.name
    standing.party.expiresUnix = own.reduce(0) { max($0, $1.certificate.expiresUnix) }
    standing.skills = own.reduce(newest.skills) { $0.union($1.skills) }
    standing.isCertified = true
    return try standing.admitted(by: rights, at: now.wall)
  }

  /// The refusal of a tied key that has no certificate in force.
  private var lapse: Fault {
    let all: [SeenCertificate] = account.certificates[key.id, default: []].sorted {
      $0.certificate.expiresUnix > $1.certificate.expiresUnix
    }
    guard let last = all.first(where: { $0.isVerified(under: policy) }) ?? all.first else {
      return Fault(.keyRevoked)
    }
    let ruling: Ruling? = rights.dismissal(of: last.party, .live(atUnix: .max))
    return ruling?.fault(for: last.party, skill: "") ?? Fault(.keyRevoked)
  }

  /// Returns the standing of a caller that has proved a certificate, which `Account.registered` has completed. The
  /// standing has no fingerprint if the certificate is ignored.
  func standing(proving seen: SeenCertificate, as asked: String) throws(Fault) -> Standing {
    var party: Party = seen.party
    party.name = binding?.agent ?? (asked.isEmpty ? party.name : asked)
    guard seen.certificate.agent.matches(party.name) else {
      guard binding != nil else {
        throw Fault(.forbidden, "the certificate is only for agent \(seen.certificate.agent)")
      }
      // Version 0.3.0 lets a supplied key or a rule have another name than the credential.
      if policy == nil, !key.isOfCredential { return try withoutProof() }
      throw .misfit(seen, keyOf: party.name)
    }
    _ = try KeyBinding(agent: party.name)
    var standing: Standing = try Standing(party).admitted(by: rights, at: now.wall)
    if seen.isVerified(under: policy) {
      try account.requireTie(of: key, to: seen, under: policy)
      standing.skills = key.isOfCredential ? seen.skills : seen.skills.intersection(key.skills)
      standing.isCertified = true
    } else {
      standing = try withoutProof()
      try standing.require(agent: party.name)
      party.expiresUnix = standing.capping(party.expiresUnix)
      standing.party.expiresUnix = party.expiresUnix
      standing.unverified = party
      // A token would shorten a long list, and so let a self-made certificate widen a tied key's.
      let common: ServedSkills = seen.skills.intersection(standing.skills)
      let alwaysFits: Bool = common.claim.utf8.count <= ServedSkills.bytes - KeyBinding.bytes
      if alwaysFits || !standing.isCertified { standing.skills = common }
    }
    standing.fingerprint = seen.certificate.fingerprint
    return standing
  }

  /// Throws `forbidden` if the policy gives the caller no token without a certificate. A tenant's plain key is exempt.
  func requireCertificate(of standing: Standing) throws(Fault) {
    guard key.isOfCredential || !key.isApiKey,
      let ruling = rights.exclusion(of: standing.party, .live(atUnix: now.wall.unixSeconds))
    else { return }
    throw ruling.fault(for: standing.party, skill: "")
  }

  /// Returns the binding, in which a credential's limited key may read the queues of its certified skills.
  func binding(for standing: Standing) -> KeyBinding? {
    guard let binding, !binding.coversAllChannels, key.isOfCredential, standing.isCertified else {
      return binding
    }
    // A key's patterns have no prefixes of names. The list of skills narrows them.
    let served: [String] = (standing.skills?.patterns ?? []).map {
      "\(account.record.org)/skills/\($0.hasSuffix("*") ? "*" : $0)"
    }
    let missing: [String] = Set(served).filter { !binding.allows(.read, $0) }.sorted()
    if missing.isEmpty { return binding }
    let wider: KeyBinding? = try? KeyBinding(
      agent: binding.agent, publish: binding.publish.map(\.description),
      read: binding.read.map(\.description) + missing)
    return wider ?? binding
  }
}

extension TokenClaims {
  /// Puts a standing into the token, which then ends with it. Skills that do not fit are cut to prefixes, within the
  /// key's own list.
  mutating func state(_ standing: Standing, of key: KeyRecord) throws(Fault) {
    let names: [String] =
      binding == nil ? [standing.party.name, standing.unverified?.name ?? ""] : []
    let nameBytes: Int = names.filter { !$0.isEmpty }.map(JsonQuoting.standard.quote).joined().utf8
      .count
    let space: Int = ServedSkills.bytes - nameBytes - (binding?.quotedBytes ?? 0)
    // An unbound agent chooses its name, so the name's length must not decide how wide the prefixes are.
    let share: Int = binding == nil ? ServedSkills.bytes - CertificateLimits.tokenNameBytes : space
    skills = standing.skills
    if let long = skills, long.claim.utf8.count > share {
      let limit: ServedSkills? = key.isOfCredential && standing.isCertified ? nil : key.skills
      skills = limit ?? long.shortened(to: share)
    }
    guard skills?.claim.utf8.count ?? 0 <= space else {
      throw Fault(.tooLarge, "the agent's name and its key's skills are too long for a token")
    }
    statedStanding = standing
    statedStanding?.skills = nil
    expiresAt = standing.capping(expiresAt)
  }
}
