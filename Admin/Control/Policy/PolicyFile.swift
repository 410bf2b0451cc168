internal import Base
internal import Rights
internal import Settings

/// Reads a policy from TOML. Each error names the line of the mistake.
struct PolicyFile {
  private(set) var terms: PolicyTerms = PolicyTerms()
  /// The policy that the file changes; nil: it does not say.
  private(set) var follows: PolicyName?
  private let name: String
  private let owner: String
  private let now: Int64

  init(_ saved: [UInt8], name: String, owner: String, at now: Int64) throws(Fault) {
    self.name = name
    self.owner = owner
    self.now = now
    let document: TomlNode
    do { document = try TomlNode(saved, name: name) } catch { throw Fault(.usage, error.detail) }
    // A failed redirection leaves an empty file, which would open every skill.
    guard document.members.contains(where: { $0.key != "follows" }) else {
      throw mistake(
        document, "the file has no rule: to remove all rules, write only tenant = \"\(owner)\"")
    }
    let top = try fields(
      of: document, ["tenant", "follows", "require_certificates", "revoked", "partners", "skills"])
    if let node = top["tenant"], try text(node) != owner {
      throw mistake(node, "the root belongs to the tenant \(owner)")
    }
    follows = try top["follows"].map(policyName)
    if let node = top["require_certificates"] {
      guard case .boolean(let flag) = node.value else { throw mistake(node, "write true or false") }
      terms.requiresCertificates = flag
    }
    for node in try members(of: top["partners"], .table) { try readPartner(node) }
    var revoked: Set<PolicyTerms.Revocation.Subject> = []
    for node in try members(of: top["revoked"], .array) { try readRevocation(node, &revoked) }
    for node in try members(of: top["skills"], .table) { try readSkill(node) }
  }

  private mutating func readPartner(_ node: TomlNode) throws(Fault) {
    var roots: [String] = []
    for item in node.value == .array ? node.members : [node] {
      guard let root = Fingerprint.parse(try text(item)) else {
        throw mistake(item, "a fingerprint has 64 hexadecimal digits, as `root show` prints it")
      }
      if !roots.contains(root) { roots.append(root) }
    }
    try check(node) { () throws(CredentialError) in
      try PolicyTerms.check(partner: node.key, roots: roots, owner: owner)
    }
    terms.partners[node.key] = roots
  }

  private mutating func readRevocation(
    _ node: TomlNode, _ seen: inout Set<PolicyTerms.Revocation.Subject>
  ) throws(Fault) {
    let isSingle: Bool = node.members.contains { $0.key == "issued_at" }
    let (agent, time) = try rule(
      node, subject: "agent", option: isSingle ? "issued_at" : "issued_before")
    guard agent.tenant != AgentPattern.anyTenant else {
      throw mistake(node, "a revocation must name one tenant")
    }
    var entry = PolicyTerms.Revocation(agent: agent, issuedBeforeUnix: nil)
    if let time {
      guard case .time(let seconds) = time.value, seconds > 0 else {
        throw mistake(time, "write a time with its zone and without quotes, as in \(timeText(now))")
      }
      guard seconds <= now + PolicyChange.furthestRevocationSeconds else {
        throw mistake(time, "the time is in the future: omit it to revoke future credentials too")
      }
      entry.issuedBeforeUnix = seconds
      if isSingle { entry = PolicyTerms.Revocation(agent: agent, issuedAtUnix: seconds) }
    }
    guard !isSingle || agent.tenant == owner else {
      throw mistake(node, "only your own credentials can be revoked alone")
    }
    guard seen.insert(entry.subject).inserted else {
      throw mistake(node, "the list has \(agent) twice")
    }
    terms.revoked.append(entry)
  }

  private mutating func readSkill(_ node: TomlNode) throws(Fault) {
    let skill: NamePattern = try check(node) { () throws(CredentialError) in
      try PolicyTerms.skill(node.key)
    }
    let given = try fields(of: node, ["callers", "generation", "next_generation"])
    if given.isEmpty {
      throw mistake(node, "the skill has no rule: to admit nobody, write callers = []")
    }
    if let list = given["callers"] {
      var seen: Set<AgentPattern> = []
      var callers: [PolicyTerms.Caller] = []
      for item in try members(of: list, .array) {
        let (who, limit) = try rule(item, subject: "who", option: "rate")
        guard seen.insert(who).inserted else { throw mistake(item, "the list has \(who) twice") }
        callers.append(PolicyTerms.Caller(who: who, rate: try limit.map(rate)))
      }
      terms.callers[skill] = callers
    }
    let entry = PolicyTerms.Generation(
      active: try given["generation"].map(generation) ?? 1,
      next: try given["next_generation"].map(generation))
    if let next = given["next_generation"], entry.next ?? 0 <= entry.active {
      throw mistake(next, "the number must be above the generation, which is \(entry.active)")
    }
    if entry != PolicyTerms.Generation() { terms.generations[skill] = entry }
  }

  /// Reads an agent's name alone, or a table with the name and one option.
  private func rule(_ node: TomlNode, subject: String, option: String) throws(Fault) -> (
    AgentPattern, TomlNode?
  ) {
    let given = node.value == .table ? try fields(of: node, [subject, option]) : [subject: node]
    guard let named = given[subject] else { throw mistake(node, "the entry has no `\(subject)`") }
    let written: String = try text(named)
    let agent: AgentPattern = try check(named) { () throws(CredentialError) in
      try AgentPattern(typed: written, owner: owner, terms)
    }
    return (agent, given[option])
  }

  // MARK: values

  private func policyName(_ node: TomlNode) throws(Fault) -> PolicyName {
    let parts: [Substring] = try text(node).split(separator: "-")
    guard parts.count == 2, let serial = UInt64(parts[0]), parts[1].count == 16,
      let digest = UInt64(parts[1], radix: 16)
    else { throw mistake(node, "copy the value from the output of `posthouse policy show`") }
    return PolicyName(serial: serial, digest: digest)
  }

  private func rate(_ node: TomlNode) throws(Fault) -> Double {
    let rate: Double =
      switch node.value {
      case .integer(let number): Double(number)
      case .float(let text): Double(text) ?? 0
      default: throw mistake(node, "write a number of calls a second, without quotes")
      }
    try check(node) { () throws(CredentialError) in try PolicyTerms.check(rate: rate) }
    return rate
  }

  private func generation(_ node: TomlNode) throws(Fault) -> UInt32 {
    let highest = Int64(CredentialLimits.highestGeneration)
    guard case .integer(let number) = node.value, (1...highest).contains(number) else {
      throw mistake(node, "write a whole number from 1 to \(highest)")
    }
    return UInt32(number)
  }

  private func text(_ node: TomlNode) throws(Fault) -> String {
    guard case .string(let text) = node.value else { throw mistake(node, "write a text in quotes") }
    return text
  }

  private func members(of node: TomlNode?, _ kind: TomlNode.Value) throws(Fault) -> [TomlNode] {
    guard let node else { return [] }
    guard node.value == kind else {
      throw mistake(node, kind == .array ? "write a list, in [ and ]" : "write a table")
    }
    return node.members
  }

  private func fields(of node: TomlNode, _ known: [String]) throws(Fault) -> [String: TomlNode] {
    var found: [String: TomlNode] = [:]
    for member in try members(of: node, .table) {
      guard known.contains(member.key) else {
        let isDotted: Bool = member.value == .table && !node.key.isEmpty
        let hint: String =
          Suggestion.nearest(to: member.key, in: known).map { "did you mean \($0)?" }
          ?? (isDotted
            ? "write a name with a dot in quotes" : "this table accepts \(Shown.list(known))")
        throw mistake(member, "the key is unknown: \(hint)")
      }
      found[member.key] = member
    }
    return found
  }

  private func check<Value>(_ node: TomlNode, _ work: () throws(CredentialError) -> Value)
    throws(Fault) -> Value
  {
    do { return try work() } catch { throw mistake(node, error.description) }
  }

  private func mistake(_ node: TomlNode, _ why: String) -> Fault {
    let key: String = node.key.isEmpty ? "" : "\(node.key.prefix(80)): "
    return Fault(.usage, "\(name):\(max(node.line, 1)): \(key)\(why)")
  }
}

extension AgentPattern {
  /// Refuses the texts that people write when they mean another tenant. As names of own agents, they would match nobody.
  init(typed text: String, owner: String, _ terms: PolicyTerms) throws(CredentialError) {
    try self.init(text, owner: owner)
    let peer: QualifiedName? = QualifiedName(text)
    if !text.contains("/") {
      try require(
        terms.partners[text] == nil && (peer == nil || !isTenantName(text)),
        "\(text) looks like a tenant: write \(text)/* for its agents, or \(owner)/\(text) for your agent of that name"
      )
    } else if let peer, tenant != owner, !tenant.contains("@") {
      try require(
        terms.partners[tenant] != nil,
        "the cluster follows the tenant: write \(tenant)@\(peer.cluster)\(peer.name.dropFirst(tenant.count))"
      )
    }
  }
}
