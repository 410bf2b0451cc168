import BaseCrypto
package import Rights

/// The rules for a skill of `acme`, and their meaning without the product's code.
package struct SimRights {
  /// By `tenant/name`: the rate, or 0 for none; nil: the policy lists no callers.
  package var listed: [String: Double]?
  /// By `tenant/name`: the time before which credentials are revoked.
  package var revoked: [String: Int64] = [:]
  /// The ban on `globex`.
  package var ban: Ban.Cause?
  private var serial: UInt64 = 0

  package init() {}

  func revokes(_ party: Party) -> Bool { party.issuedUnix < revoked[party.text] ?? 0 }

  func cancels(_ party: Party) -> Bool {
    revokes(party) || listed != nil && listed?[party.text] == nil
      || party.tenant == "globex" && ban == .deleted
  }

  /// The workers state no `callers`.
  func admits(_ party: Party) -> Bool {
    !cancels(party) && (party.tenant == "acme" || listed != nil && ban == nil)
  }

  /// Signs the next policy.
  package mutating func nextTable() -> RightsTable {
    serial += 1
    var terms = PolicyTerms()
    terms.revoked = revoked.sorted(by: <).map {
      PolicyTerms.Revocation(
        agent: try! AgentPattern($0.key, owner: "acme"), issuedBeforeUnix: $0.value)
    }
    terms.callers[try! NamePattern("*")] = listed?.sorted(by: <).map {
      PolicyTerms.Caller(
        who: try! AgentPattern($0.key, owner: "acme"), rate: $0.value > 0 ? $0.value : nil)
    }
    let seed: [UInt8] = Array(repeating: 1, count: 32)
    var table = RightsTable()
    table.policies["acme"] = try! TenantPolicy.sign(
      terms, of: "acme", serial: serial, at: 1, salt: Array(seed.prefix(16)),
      by: Ed25519Key(seed: Secret(seed))!)
    table.bans["globex"] = ban.map { [Ban($0, tenant: "globex")] }
    return table
  }
}
