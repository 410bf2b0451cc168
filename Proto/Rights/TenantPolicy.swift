import Base
package import BaseCrypto
import Codec
import CredentialMessages
import Digest

/// A root's signed policy. Its signature is checked, but anybody can make a root: the reader still has to compare
/// `rootFingerprint` with a root that it trusts for `tenant`.
///
/// Other tenants get only the policy's head, which has the tenant's own revoked agents and the generations of its skills.
public final class TenantPolicy: Sendable, Equatable {
  public let tenant: String
  public let rootFingerprint: String
  public let serial: UInt64
  public let signedUnix: Int64
  /// False: this is only the head, so `terms` lacks partners, callers and other tenants' revoked agents.
  public let isComplete: Bool
  public let terms: PolicyTerms
  public let encoded: [UInt8]
  /// The form for other tenants and clusters.
  public let encodedHead: [UInt8]
  private let index: Index

  private struct Index: Sendable {
    var revoked: AgentTable<PolicyTerms.Revocation> = AgentTable()
    var callers: PatternTable<AgentTable<PolicyTerms.Caller>> = PatternTable()
    var generations: PatternTable<UInt32> = PatternTable()
    var skills: PatternTable<NamePattern> = PatternTable()
    var peers: Set<String> = []

    init(_ terms: PolicyTerms) throws(CredentialError) {
      for entry in terms.revoked {
        try require(revoked.insert(entry, for: entry.agent), "\(entry.agent) is revoked twice")
      }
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

  public init(decoding bytes: [UInt8]) throws(CredentialError) {
    try require(
      bytes.count <= CredentialLimits.policyBytes,
      "a signed policy has at most \(CredentialLimits.policyBytes >> 10) KiB: use patterns such as job-*"
    )
    guard let signed = try? EncodedPolicy(decoding: bytes),
      let head = try? EncodedPolicyHead(decoding: signed.head),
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
    // The outer message is not signed, so its sender could have padded it.
    encoded =
      EncodedPolicy(head: signed.head, signature: signed.signature, rules: signed.rules).encoded()
    encodedHead = EncodedPolicy(head: signed.head, signature: signed.signature).encoded()
  }

  /// `salt`: 16 random bytes.
  package static func sign(
    _ terms: PolicyTerms, of tenant: String, serial: UInt64, at unixSeconds: Int64, salt: [UInt8],
    by root: Ed25519Key
  ) throws(CredentialError) -> TenantPolicy {
    var (head, rules) = terms.messages(owner: tenant)
    rules.salt = salt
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
    index.revoked.matches(party).first { $0.covers(issuedUnix: party.issuedUnix) }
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
