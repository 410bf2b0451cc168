internal import AdminMessages
internal import Base
internal import Credentials
internal import Report
internal import Settings
internal import Trust
internal import TrustMessages

/// Issues a credential for `create`, `renew` and `rotate`. All input is checked before a node makes an API key, and that key is
/// revoked again if the credential cannot be written.
struct CredentialWriter {
  private let call: Call
  private let root: TenantRoot
  private var copy: PolicyCopy { PolicyCopy(of: root, call) }

  init(_ call: Call) throws(Fault) {
    self.call = call
    root = try SecretInput.root(of: call)
  }

  /// Reads a credential that this root has signed.
  func read(_ path: String) throws(Fault) -> AgentCredential {
    let old = try SecretInput.credential(path)
    guard old.certificate.rootFingerprint == root.fingerprint else {
      throw Fault(
        .conflict,
        "\(path) was signed by another root (\(old.certificate.rootFingerprint)), and this one would change all its secrets"
      )
    }
    return old
  }

  /// Applies the command's options to `base`, and writes the credential.
  func write(_ base: CredentialTerms, replacing old: AgentCredential?) throws(Fault) {
    let options = CredentialOptions(call: call, isFirst: old == nil)
    var terms = base
    try options.apply(to: &terms, root: root)
    if let old, !call.parsed.has("--generation") { terms.startAddedSkills(since: old.terms) }
    let draft = try issue(terms, after: old, under: nil)
    let output = try output(replacing: old)
    if old != nil { try SiteRenewal.update(&terms, of: root.tenant, call) }
    guard options.makesKey else {
      var nodes: RenewalNodes? =
        old == nil ? nil : try RenewalNodes(for: terms, of: root.tenant, call)
      let own: TenantPolicy? = try copy.read()
      let shown: [UInt8]? = try self.policy(at: &nodes, having: own)
      let policy: TenantPolicy? = shown.flatMap(copy.verified) ?? own
      try requireNoRevocation(
        in: policy, of: old, by: draft, keepsKey: terms.apiKey == old?.terms.apiKey)
      try regardHolders(of: draft, in: &terms, isFirst: old == nil, under: policy, at: nil)
      let credential = try issue(terms, after: old, under: policy)
      try store(credential, in: output)
      report(credential, in: output, old: old, key: nil)
      if shown == nil, terms.policySerial > 0 || policy != nil {
        call.renderer.note(
          "No node has shown the policy, so the credential may lack the next generation of a skill. "
            + "Its agent waits until the relay has serial \(credential.certificate.policySerial)."
        )
      }
      guard terms.apiKey != nil, terms.apiKey == old?.terms.apiKey else { return }
      if !call.parsed.has("--offline") { extendKey(of: terms, by: options.skills("--serve", root)) }
      do throws(Fault) {
        try nodes?.ask { node throws(Fault) in try node.report(credential) }
      } catch {
        if error.code == .unimplemented { return }
        call.renderer.note(
          "The relay was not notified of the renewal (\(error)). Agents report it at sign-in, except those of 0.3.0."
        )
      }
      return
    }
    var rights = try askedRights(for: draft.certificate)
    let keys = try keyService(completing: &terms)
    if let id = old?.terms.apiKey.flatMap(keyID) { try inherit(&rights, fromKey: id, keys) }
    try allowServing(&rights, draft.certificate, insteadOf: old?.certificate)
    let policy: TenantPolicy? = try policy(at: keys)
    try requireNoRevocation(in: policy, of: old, by: draft, keepsKey: false)
    try regardHolders(of: draft, in: &terms, isFirst: old == nil, under: policy, at: keys)
    let key = try keys.create(rights)
    terms.apiKey = key.text
    do throws(Fault) {
      try limit(key, to: terms.skills, keys)
      let credential = try issue(terms, after: old, under: policy)
      do throws(Fault) { try keys.report(credential) } catch {
        guard error.code == .unimplemented || error.code == .forbidden else { throw error }
        call.renderer.note(
          "The relay has not tied the API key to the certificate, so the key outlasts it (\(error))."
        )
      }
      try store(credential, in: output)
      report(credential, in: output, old: old, key: key)
    } catch {
      let outcome = (try? keys.revoke(key.id)) == nil ? "could not be revoked" : "was revoked again"
      throw Fault(error.code, "\(error); its API key \(key.id) \(outcome)")
    }
  }

  /// Gives a first credential the secrets of its name's holder, and any new one a second of its own.
  private func regardHolders(
    of draft: AgentCredential, in terms: inout CredentialTerms, isFirst: Bool,
    under policy: TenantPolicy?, at node: (any PolicyService)?
  ) throws(Fault) {
    var seen: [TrustSeenCertificate]?
    do throws(Fault) { seen = try node?.certificates().certificates } catch {
      guard error.code == .unimplemented || error.code == .forbidden else { throw error }
    }
    let holders = NameHolders(
      of: draft.certificate.agent, under: policy, root: root.fingerprint, seen: seen)
    if holders.hasCredential(issuedAt: unixNow()) { awaitNextSecond() }
    guard isFirst else { return }
    holders.assign(to: &terms, setsGeneration: !call.parsed.has("--generation"))
    guard holders.mayHaveLeaked(terms) else { return }
    call.renderer.note(
      "Warning: The credential shares its secret with a revoked one until you run `posthouse credential rotate` on it."
    )
  }

  /// Tells the node what a new key may serve. A node that cannot store the list still makes credentials that work.
  private func limit(_ key: NewKey, to skills: [String], _ keys: any KeyService) throws(Fault) {
    do {
      try keys.setSkills(skills, ofKey: key.id)
    } catch {
      guard [.unimplemented, .tooLarge].contains(error.code) else { throw error }
      let remedy = error.code == .unimplemented ? "Upgrade the relay" : "Shorten the list"
      call.renderer.note(
        "The API key is not limited to the credential's skills (\(error)). \(remedy), and run: "
          + call.again(KeySkills.line(key: key.id, skills: skills)))
    }
  }

  /// Lets the key that a credential keeps serve further skills. Renewing requires no node, so a failure is only reported.
  private func extendKey(of terms: CredentialTerms, by skills: [String]) {
    guard !skills.isEmpty, let id = terms.apiKey.flatMap(keyID) else { return }
    do throws(Fault) {
      try OperatorKeys(link: call.link(), tenant: root.tenant, timeout: call.timeout())
        .addSkills(skills, toKey: id)
    } catch {
      call.renderer.note(
        "The API key's skills are unchanged (\(error)). If the relay refuses a new skill, "
          + "renew with --tenant-key-file, or have an operator run: "
          + call.again(KeySkills.line(key: id, skills: terms.skills)))
    }
  }

  private func issue(
    _ asked: CredentialTerms, after old: AgentCredential?, under policy: TenantPolicy?
  )
    throws(Fault) -> AgentCredential
  {
    var terms: CredentialTerms = asked
    terms.policySerial = max(terms.policySerial, policy?.serial ?? 0)
    // The policy switches a skill that it rotates. A credential that went ahead would stop the skill's other workers.
    if let old, let policy, !call.parsed.has("--generation"), !call.parsed.has("--skill") {
      terms.keepGenerations(of: old.terms, ruledBy: policy.terms)
    }
    terms.planGenerations(
      after: old?.terms, policy: policy?.terms, dropsEarlier: call.parsed.has("--drop-earlier"))
    return try checked { () throws(CredentialError) in
      try root.issue(terms, at: unixNow(), replacing: old?.certificate)
    }
  }

  /// Returns the policy of the first node that has the copy; nil: no node has answered. A local node may be another relay.
  private func policy(at nodes: inout RenewalNodes?, having own: TenantPolicy?) throws(Fault)
    -> [UInt8]?
  {
    var lack: Fault?
    let stored: [UInt8]? = try? nodes?.ask { node throws(Fault) in
      let stored: [UInt8] = try node.policy()
      let shown: TenantPolicy? = copy.verified(stored)
      do throws(Fault) {
        if shown != nil || stored.isEmpty { try copy.require(own, at: shown) }
      } catch {
        lack = error
        throw error
      }
      return stored
    }
    guard stored == nil, let lack else { return stored }
    throw Fault(lack.code, "\(lack). If that node is not the credential's relay, add --offline")
  }

  private func policy(at node: any PolicyService) throws(Fault) -> TenantPolicy? {
    let own: TenantPolicy? = try copy.read()
    let stored: [UInt8]
    do { stored = try node.policy() } catch {
      guard error.code == .unimplemented else { throw error }
      return nil
    }
    let shown: TenantPolicy? = copy.verified(stored)
    guard shown != nil || stored.isEmpty else {
      throw Fault(
        .conflict,
        "the policy of \(root.tenant) is from another root, so the relay would refuse this credential"
      )
    }
    try copy.require(own, at: shown)
    return shown
  }

  /// Refuses to write a credential that the policy revokes, or whose API key it has revoked.
  private func requireNoRevocation(
    in policy: TenantPolicy?, of old: AgentCredential?, by new: AgentCredential, keepsKey: Bool
  ) throws(Fault) {
    let name: String = new.terms.agent
    if let entry = policy?.revocation(ofAgent: name, issuedUnix: unixNow()) {
      let end: String =
        entry.issuedBeforeUnix.map(timeText) ?? "`posthouse policy unrevoke` removes that entry"
      throw Fault(
        .conflict, "the policy revokes each new credential of \(entry.agent) until \(end)")
    }
    guard let old,
      policy?.revocation(ofAgent: name, issuedUnix: old.certificate.firstIssuedUnix) != nil
    else { return }
    let hasKey: Bool = old.terms.apiKey != nil
    if new.certificate.generation > old.certificate.generation, !(hasKey && keepsKey) { return }
    throw Fault(
      .conflict,
      "the policy revokes this credential: to let \(name) in, use `posthouse credential rotate\(hasKey ? " --new-key" : "")`"
    )
  }

  /// Returns the file of `--out`; nil: standard output. Only `old` itself may be replaced, so a stale copy undoes nothing.
  private func output(replacing old: AgentCredential?) throws(Fault) -> SecretOutput? {
    guard let path = call.parsed.value("--out"), path != "-" else { return nil }
    let output = try SecretOutput(path)
    guard output.hasContent else { return output }
    guard let old else {
      throw Fault(.conflict, "\(path) exists: name another file, or use `credential renew`")
    }
    guard (try? read(path))?.certificate == old.certificate else {
      throw Fault(.conflict, "\(path) exists, and is not the credential that was read")
    }
    return output
  }

  private func askedRights(for certificate: AgentCertificate) throws(Fault) -> KeyRights {
    let rights = KeyRights(
      agent: certificate.agent.name, publish: KeyPattern.stored(of: "--publish", in: call.parsed),
      read: KeyPattern.stored(of: "--read", in: call.parsed))
    if rights.agent == nil, rights.hasPatterns {
      throw Fault(.usage, "--publish and --read require one agent's name, not a pattern")
    }
    return rights
  }

  /// Keeps a replacement from having more rights than the old key, unless the command line names them.
  private func inherit(_ rights: inout KeyRights, fromKey id: String, _ keys: any KeyService)
    throws(Fault)
  {
    guard let old = try keys.rights(ofKey: id) else {
      throw Fault(
        .conflict,
        "the node does not know the old API key \(id) and its rights: check the node, or renew with --no-key first"
      )
    }
    rights.agent = rights.agent ?? old.agent
    rights.lifeSeconds = old.lifeSeconds
    rights.scopes = rights.scopes.filter(old.scopes.contains)
    // A node reads no scopes as its default ones.
    if rights.scopes.isEmpty {
      throw Fault(.conflict, "the old API key \(id) has no agent's scope")
    }
    if rights.hasPatterns { return }
    rights.publish = old.publish
    rights.read = old.read
  }

  /// Makes a limited key's right to serve follow the certificate.
  private func allowServing(
    _ rights: inout KeyRights, _ new: AgentCertificate, insteadOf old: AgentCertificate?
  ) throws(Fault) {
    guard rights.hasPatterns else { return }
    // A key's patterns have no prefixes of names.
    func channel(_ skill: NamePattern) -> String { "\(root.tenant)/skills/\(skill.name ?? "*")" }
    let asked = KeyPattern.stored(of: "--read", in: call.parsed)
    let earlier = Set(old?.skills.map(channel) ?? []).subtracting(asked)
    rights.read.removeAll(where: earlier.contains)
    for served in new.skills.map(channel) where !rights.read.contains(served) {
      rights.read.append(served)
    }
    // A node reads no patterns as all channels.
    guard rights.hasPatterns else {
      throw Fault(.usage, "the new API key would have no right left: add --publish or --read")
    }
  }

  /// Connects to the node, and fills in its URL and a managed cluster's CA where the terms have none.
  private func keyService(completing terms: inout CredentialTerms) throws(Fault) -> any KeyService {
    if let path = call.parsed.value("--tenant-key-file") {
      return try TenantKeys(
        keyFile: path, tenant: root.tenant, agent: terms.agent, site: RelaySite(terms), call)
    }
    let keys = OperatorKeys(link: try call.link(), tenant: root.tenant, timeout: try call.timeout())
    let lacksCA: Bool = terms.authorityPem == nil && !call.parsed.has("--no-ca")
    guard terms.url == nil || lacksCA else { return keys }
    let status: AdminNodeStatus =
      terms.url == nil ? try keys.status() : (try? keys.status()) ?? AdminNodeStatus()
    terms.url = terms.url ?? RelayUrl.ofCluster(status)
    if let url = terms.url {
      if lacksCA, !status.edgeCaList.isEmpty, RelayUrl.isAny(of: url, among: status.edgeUrls) {
        terms.authorityPem = CACertificates.pem(status.edgeCaList)
      }
      return keys
    }
    var remoteHost: String?
    if case .remote(let node) = try NodeTarget.find(call.parsed, call.environment),
      !node.address.isLoopback
    {
      remoteHost = node.address.host
    }
    terms.url = RelayUrl.choose(
      from: status.apiUrls, remoteHost: remoteHost, hasCA: terms.authorityPem != nil)
    return keys
  }

  private func store(_ credential: AgentCredential, in output: SecretOutput?) throws(Fault) {
    if let output { return try output.write(credential.text) }
    call.renderer.show(CredentialView(credential).secretLine(call.renderer.form))
    if call.renderer.flush() != nil {
      throw Fault(.outputLost, "the credential could not be written to standard output")
    }
  }

  private func report(
    _ credential: AgentCredential, in output: SecretOutput?, old: AgentCredential?, key: NewKey?
  ) {
    if let output { call.renderer.show(CredentialView(credential).record(file: output.path)) }
    let advice = CredentialAdvice(new: credential, old: old, key: key, call: call)
    for line in advice.lines { call.renderer.note(line) }
  }
}

/// Returns the time as certificates count it, in seconds since 1970.
func unixNow() -> Int64 { Timestamp.now().nanoseconds / 1_000_000_000 }
