import Base
import Credentials

/// The standing of each member's key. A proof's signatures are checked once in a run.
package struct Standings {
  private struct Record {
    var tenant: String?
    var name: AgentName
    /// The proof in the member's leaf.
    var shown: [UInt8]?
    /// The proof that counts. No uncertified one replaces it, so a member cannot shed a credential before that is distrusted.
    var proof: MemberProof?
    var standing: Standing
  }

  /// By signature key.
  private var records: [[UInt8]: Record] = [:]
  /// The proofs that count although their leaves no longer show them, by signature key. Only these need to be stored.
  private(set) var shedProofs: [[UInt8]: [UInt8]]

  init(shedProofs: [[UInt8]: [UInt8]] = [:]) { self.shedProofs = shedProofs }

  package subscript(key: [UInt8]) -> Standing? { records[key]?.standing }

  /// Whether the certificate of a certified member has expired.
  func hasExpired(at unixSeconds: UInt64) -> Bool {
    let limit = Int64(clamping: unixSeconds) - CredentialLimits.clockSkewSeconds
    return records.values.contains {
      $0.standing == .certified && $0.proof?.certificate.expiresUnix ?? .max < limit
    }
  }

  /// Judges the members that are new or have changed; with `rejudgesAll`, the others too.
  mutating func update(
    _ leaves: [Int: Leaf], _ roster: Roster, by verifier: MemberVerifier, rejudgesAll: Bool
  ) {
    var next: [[UInt8]: Record] = [:]
    for (index, leaf) in leaves {
      let tenant = roster.entries[index]?.tenant
      let known = records[leaf.key].flatMap { $0.name == AgentName(leaf.name) ? $0 : nil }
      if let known, known.tenant == tenant, known.shown == leaf.proof, !rejudgesAll {
        next[leaf.key] = known
        continue
      }
      var proof = known?.proof ?? MemberProof(shedProofs[leaf.key], of: leaf)
      var standing = verifier.standing(of: leaf.key, proof, in: tenant)
      if proof?.encoded != leaf.proof, let shown = MemberProof(leaf.proof, of: leaf) {
        let new = verifier.standing(of: leaf.key, shown, in: tenant)
        if proof == nil || new == .certified || new.isDistrusted {
          proof = shown
          standing = new
        }
      }
      next[leaf.key] = Record(
        tenant: tenant, name: AgentName(leaf.name), shown: leaf.proof, proof: proof,
        standing: standing)
    }
    records = next
    shedProofs = next.compactMapValues { $0.proof?.encoded == $0.shown ? nil : $0.proof?.encoded }
  }
}
