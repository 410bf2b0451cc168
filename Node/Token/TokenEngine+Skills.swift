internal import Base

// The skills that a key may serve and export. Only the node of the key's tenant knows them.
extension TokenEngine {
  /// `patterns` nil: the list is only read.
  func keySkills(_ id: String, replacingWith patterns: [String]?, _ caller: Caller, at now: Now)
    throws(Fault)
    -> Decision
  {
    try caller.require(.keys)
    let skills = try patterns.map { list throws(Fault) in try ServedSkills(list) }
    guard let address = RecordAddress(id),
      caller.isAdmin || caller.principal?.tenant == address.tenant,
      var key = accounts[address.tenant]?.keys[address.record], key.isApiKey, caller.manages(key)
    else { throw Fault(.notFound, "no such key") }
    let judge: KeyJudge = KeyJudge(
      account: try account(address.tenant), key: key, binding: key.binding, rights: rights, now: now
    )
    let certified: [String]? = (try? judge.withoutProof()).flatMap {
      $0.isCertified ? $0.skills?.patterns : nil
    }
    guard let skills else { return .answer(.keySkills(certified ?? key.skills?.patterns)) }
    if let skill = certified?.first(where: { !skills.covers($0) }) {
      throw Fault(
        .conflict,
        "the key serves \(skill) by its credential's certificate: renew with --unserve and --new-key, and revoke this key"
      )
    }
    if caller.viaToken { throw Fault(.forbidden, "a JWT changes no keys: present the API key") }
    try key.limit(to: skills)
    guard skills.patterns.allSatisfy(caller.hasSkill) else {
      throw Fault(.forbidden, "a key cannot give skills that it may not serve")
    }
    return .change(
      Change(
        mutations: [.putKey(address.tenant, key)], reply: .keySkills(skills.patterns),
        effects: [
          caller.audit(
            "key.skills", "\(id) serves [\(skills.claim)]",
            from: accounts[address.tenant]?.keys[key.id], to: key)
        ]))
  }
}

extension KeyRecord {
  /// Throws `too_large`.
  mutating func limit(to skills: ServedSkills) throws(Fault) {
    guard skills.claim.utf8.count + (binding?.quotedBytes ?? 0) <= ServedSkills.bytes else {
      throw Fault(
        .tooLarge,
        "the name, patterns and skills of a key have at most \(ServedSkills.bytes) bytes: use a prefix and *"
      )
    }
    self.skills = skills
  }

  /// The key is in a credential whose skills the node was never told, as by `credential create` of version 0.3.0.
  fileprivate var hasUnknownSkills: Bool { skills == nil && isOfCredential }
}

extension Caller {
  /// Whether its list of skills, if there is one, covers a skill or a pattern.
  func hasSkill(_ pattern: String) -> Bool { standing?.skills?.covers(pattern) ?? true }

  /// Throws `forbidden` unless its key's skills let it change the exports of `tenant/skill`. `requireExporter` checks the rest.
  func requireSkill(toExport skill: String) throws(Fault) {
    guard let key, let queue = QueueName(skill) else { return }
    if certifiedSkills.contains(where: { $0.covers(queue.skill) }) { return }
    try standing?.skills?.require(queue)
    let isNamed = key.binding?.read.contains { $0.description == queue.asChannel } ?? false
    guard key.hasUnknownSkills, !isNamed else { return }
    throw Fault(
      .forbidden,
      "the key of a credential changes exports and queues only after `posthouse key skills` has recorded its skills"
    )
  }
}
