import Base
import Digest

/// Names one signed policy of a root.
package struct PolicyName: Sendable, Hashable, CustomStringConvertible {
  /// The predecessor of a first policy.
  package static let none: PolicyName = PolicyName(serial: 0, digest: 0)

  package let serial: UInt64
  package let digest: UInt64

  package init(serial: UInt64, digest: UInt64) {
    self.serial = serial
    self.digest = digest
  }

  package var description: String { "\(serial)-\(Text.hex(bigEndianBytes(digest)))" }
}

extension TenantPolicy {
  package var name: PolicyName {
    PolicyName(serial: serial, digest: UInt64(bigEndianBytes: sha256(encodedHead)[..<8]))
  }

  /// The policy and its rivals, each as its root has signed it.
  package var branches: [TenantPolicy] { [withoutRivals ?? self] + rivals }

  /// A prefix of `encoded`, within the size that agents of every version accept. The relay applies the rivals that it omits.
  package var encodedForAgents: [UInt8] {
    encoded.count <= CredentialLimits.policyBytes ? encoded : branches[0].encoded
  }

  /// The encoded parts in which the policy fits a node's requests, the newest last.
  package var uploads: [[UInt8]] {
    if encoded.count <= CredentialLimits.policyBytes { return [encoded] }
    return branches.reversed().map { $0.encoded }
  }

  /// Returns the ancestors of a policy that follows all of these.
  package static func ancestors(after parents: [TenantPolicy]) -> [PolicyName] {
    if parents.isEmpty { return [.none] }
    let all = Set<PolicyName>(parents.flatMap { [$0.name] + $0.ancestors })
    let ordered: [PolicyName] = all.sorted { ($0.serial, $0.digest) > ($1.serial, $1.digest) }
    return Array(ordered.prefix(CredentialLimits.policyAncestors))
  }

  /// Whether this policy is the other one of its root, or descends from it. Beyond the stated ancestors, any policy that has a
  /// lower serial and no later time counts.
  package func continues(_ other: TenantPolicy) -> Bool {
    if encodedHead == other.encodedHead || ancestors.contains(other.name) { return true }
    return other.serial < ancestors.last?.serial ?? serial && other.signedUnix <= signedUnix
  }

  func isRivalled(by other: TenantPolicy) -> Bool {
    isComplete && other.isComplete && other.rootFingerprint == rootFingerprint
      && other.tenant == tenant && isNewer(than: other) && !continues(other)
  }

  /// Returns the newer one of two policies of a root, with the other branches of both as its rivals.
  package func joined(with other: TenantPolicy) -> TenantPolicy {
    if self == other { return self }
    let isOtherBetter: Bool = other.isNewer(than: self) || !isComplete && !isNewer(than: other)
    let newest: TenantPolicy = isOtherBetter ? other : self
    let all = TenantPolicy(newest.branches[0], meeting: branches + other.branches)
    return all == newest ? newest : all
  }
}
