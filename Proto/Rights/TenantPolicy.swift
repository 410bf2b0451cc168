import Base
package import BaseCrypto
import Codec
import CredentialMessages
import Digest

/// A root's signed policy. Its signature is checked, but anybody can make a root: the reader still has to compare
/// `rootFingerprint` with a root that it trusts for `tenant`.
///
/// Other tenants get only the policy's head, which has the tenant's own revoked agents and the generations of its skills.
///
/// After a restore, a root may sign a change to an outdated policy. Whoever then meets both branches keeps the older one as a
/// *rival* of the newer one, until the root signs a policy that descends from both (`joined(with:)`).
public final class TenantPolicy: Sendable, Equatable {
  public let tenant: String
  public let rootFingerprint: String
  public let serial: UInt64
  public let signedUnix: Int64
  /// False: this is only the head, so `terms` lacks partners, callers and other tenants' revoked agents.
  public let isComplete: Bool
  /// With the revocations and the generations of `rivals`.
  public let terms: PolicyTerms
  /// The highest serial first; empty: this is a head, or its signer has not stated them, as version 0.4.0 does not.
  package let ancestors: [PolicyName]
  /// The newest first. None has rivals of its own.
  package let rivals: [TenantPolicy]
  /// nil: there are no rivals, so this is the policy as its root has signed it.
  let withoutRivals: TenantPolicy?
  public let encoded: [UInt8]
  /// The form for other tenants and clusters.
  public let encodedHead: [UInt8]
  private let index: Index

  private struct Index: Sendable {
    var revoked: AgentTable<[PolicyTerms.Revocation]> = AgentTable()
    var callers: PatternTable<AgentTable<PolicyTerms.Caller>> = PatternTable()
    var generations: PatternTable<UInt32> = PatternTable()
    var skills: PatternTable<NamePattern> = PatternTable()
    var peers: Set<String> = []

    init(_ terms: PolicyTerms) throws(CredentialError) {
      var subjects: Set<PolicyTerms.Revocation.Subject> = []
      var byAgent: [AgentPattern: [PolicyTerms.Revocation]] = [:]
      for entry in terms.revoked {
        try require(subjects.insert(entry.subject).inserted, "\(entry.agent) is revoked twice")
        byAgent[entry.agent, default: []].append(entry)
      }
      for (agent, entries) in byAgent { _ = revoked.insert(entries, for: agent) }
      for (skill, list) in terms.callers {
        var table = AgentTable<PolicyTerms.Caller>()
        for rule in list {
          try require(table.insert(rule, for: rule.who), "\(skill) lists \(rule.who) twice")
          if let peer = QualifiedName(rule.who.tenant)?.cluster { peers.insert(peer) }
        }
        _ = callers.insert(table, for: skill)
        _ = skills.insert(skill, for: skill)
      }
      peers.formUnion(terms.partners.keys.compactMap { QualifiedName($0)?.cluster })
      for (skill, entry) in terms.generations { _ = generations.insert(entry.active, for: skill) }
    }
  }

  /// Ignores what comes as a rival but is none, because no signature covers that list.
  public convenience init(decoding bytes: [UInt8]) throws(CredentialError) {
    let signed: EncodedPolicy = try Self.message(bytes)
    var rivals: [TenantPolicy] = []
    for rival in signed.rivals.prefix(CredentialLimits.policyRivals) {
      if let policy = try? TenantPolicy(Self.message(rival)) { rivals.append(policy) }
    }
    self.init(try TenantPolicy(signed), meeting: rivals)
  }

  private static func message(_ bytes: [UInt8]) throws(CredentialError) -> EncodedPolicy {
    let isBounded: Bool = bytes.count <= CredentialLimits.joinedPolicyBytes
    let signed: EncodedPolicy =
      (isBounded ? try? EncodedPolicy(decoding: bytes) : nil) ?? EncodedPolicy()
    try require(
      bytes.count - EncodedPolicy(rivals: signed.rivals).encoded().count
        <= CredentialLimits.policyBytes,
      "a signed policy has at most \(CredentialLimits.policyBytes >> 10) KiB: use patterns such as job-*"
    )
    return signed
  }

  private init(_ signed: EncodedPolicy) throws(CredentialError) {
    guard let head = try? EncodedPolicyHead(decoding: signed.head),
      Ed25519.verify(signature: signed.signature, of: Self.content(signed.head), key: head.rootKey),
      signed.rules.isEmpty || sha256(signed.rules) == head.rulesDigest,
      let rules = try? EncodedPolicyRules(decoding: signed.rules)
    else { throw CredentialError("the policy is not signed by the root that it names") }
    try require(
      isOrgName(head.tenant) && (1..<1 << 53).contains(head.serial)
        && (0..<1 << 33).contains(head.signedUnix), "the policy has a field that is out of bounds")
    let terms = try PolicyTerms(head, rules)
    index = try Index(terms)
    self.terms = terms
    tenant = head.tenant
    rootFingerprint = Fingerprint.of(head.rootKey)
    serial = head.serial
    signedUnix = head.signedUnix
    isComplete = !signed.rules.isEmpty
    ancestors = rules.ancestors.map { PolicyName(serial: $0.serial, digest: $0.digest) }
    rivals = []
    withoutRivals = nil
    // The outer message is not signed, so its sender could have padded it.
    encoded =
      EncodedPolicy(head: signed.head, signature: signed.signature, rules: signed.rules).encoded()
    encodedHead = EncodedPolicy(head: signed.head, signature: signed.signature).encoded()
  }

  /// Takes those of `others` as rivals that `base` does not continue. None of them has rivals yet.
  init(_ base: TenantPolicy, meeting others: [TenantPolicy]) {
    var terms: PolicyTerms = base.terms
    var rivals: [TenantPolicy] = []
    var encoded: [UInt8] = base.encoded
    for other in others.sorted(by: { $0.isNewer(than: $1) })
    where rivals.count < CredentialLimits.policyRivals && base.isRivalled(by: other)
      && rivals.allSatisfy({ $0.isRivalled(by: other) })
    {
      let field: [UInt8] = EncodedPolicy(rivals: [other.encoded]).encoded()
      if encoded.count + field.count > CredentialLimits.joinedPolicyBytes { continue }
      terms.unite(with: other.terms)
      rivals.append(other)
      encoded += field
    }
    guard let index = rivals.isEmpty ? base.index : try? Index(terms) else {
      invariantFailure("the union of valid policies has an entry twice")
    }
    self.index = index
    self.terms = terms
    self.rivals = rivals
    self.encoded = encoded
    withoutRivals = rivals.isEmpty ? nil : base
    tenant = base.tenant
    rootFingerprint = base.rootFingerprint
    serial = base.serial
    signedUnix = base.signedUnix
    isComplete = base.isComplete
    ancestors = base.ancestors
    encodedHead = base.encodedHead
  }

  /// `salt`: 16 random bytes.
  package static func sign(
    _ terms: PolicyTerms, of tenant: String, serial: UInt64, after ancestors: [PolicyName] = [],
    at unixSeconds: Int64, salt: [UInt8], by root: Ed25519Key
  ) throws(CredentialError) -> TenantPolicy {
    var (head, rules) = terms.messages(owner: tenant)
    rules.salt = salt
    rules.ancestors = ancestors.map { EncodedPolicyName(serial: $0.serial, digest: $0.digest) }
    let encodedRules: [UInt8] = rules.encoded()
    head.rootKey = root.publicKey
    head.serial = serial
    head.signedUnix = unixSeconds
    head.rulesDigest = sha256(encodedRules)
    let bytes: [UInt8] = head.encoded()
    let signed = EncodedPolicy(
      head: bytes, signature: root.sign(content(bytes)), rules: encodedRules)
    return try TenantPolicy(decoding: signed.encoded())
  }

  private static func content(_ head: [UInt8]) -> [UInt8] {
    Array("posthouse policy\0".utf8) + head
  }

  public static func == (a: TenantPolicy, b: TenantPolicy) -> Bool {
    a === b || a.encoded == b.encoded
  }

  /// Orders two policies of one root. The order is total, so all readers agree if a restore has let one serial be signed twice.
  public func isNewer(than other: TenantPolicy) -> Bool {
    if serial != other.serial { return serial > other.serial }
    if signedUnix != other.signedUnix { return signedUnix > other.signedUnix }
    return other.encodedHead.lexicographicallyPrecedes(encodedHead)
  }

  /// Returns the entry that revokes an agent. The party's tenant is named as in the policy's own cluster.
  public func revocation(of party: Party) -> PolicyTerms.Revocation? {
    let covering: [PolicyTerms.Revocation] = index.revoked.matches(party).joined().filter {
      $0.covers(issuedUnix: party.issuedUnix)
    }
    return covering.first { !$0.isSingle } ?? covering.first
  }

  /// Whether an entry revokes a single credential that can use this name, and so perhaps not the earlier ones.
  package func revokesSingleCredential(ofAgent name: String) -> Bool {
    index.revoked.matches(Party(tenant: tenant, name: name)).joined().contains { $0.isSingle }
  }

  /// The same for one of the tenant's own agents.
  public func revocation(ofAgent name: String, issuedUnix: Int64) -> PolicyTerms.Revocation? {
    revocation(of: Party(tenant: tenant, name: name, issuedUnix: issuedUnix))
  }

  /// Returns nil if the policy does not list the skill's callers.
  func callers(of skill: String) -> AgentTable<PolicyTerms.Caller>? {
    index.callers.matches(skill).first
  }

  /// Returns the key of `terms.callers` that applies to the skill.
  public func callersKey(of skill: String) -> NamePattern? { index.skills.matches(skill).first }

  /// Whether a caller or a partner is a tenant of that cluster.
  public func names(peer: String) -> Bool { index.peers.contains(peer) }

  public func listsCallers(of skill: String) -> Bool { callers(of: skill) != nil }

  /// The lowest generation that a new queue key of the skill may have.
  public func generation(of skill: String) -> UInt32 { index.generations.matches(skill).max() ?? 1 }
}
