import AgentBase
import Base
import BaseCrypto
import MLS
import MLSCrypto

/// A removal that its target cannot prevent by taking every epoch first.
///
/// It does not begin like an MLS message, so the relay stores it whoever has the epoch. If its commit is of the group's epoch,
/// members apply it. If the target has moved the epoch on, they reject the target's commits from here on, and the admin's next
/// eviction holds. The admin then sends one without a commit: a member that still has the target has applied a commit of the
/// target's that the admin could not, and is told so.
///
/// The last case remains because MLS lets no member check the path secrets of the others. Evictions require that
/// roles are enforced.
package struct Eviction {
  private static let magic: [UInt8] = [0xf0, 0xa4, 0x70, 0x68]
  private static let label = "PosthouseEviction"

  var author: Int
  var target: Int
  /// `Roster.additions`. While that stays the same, both leaves keep their members, so a replay hits nobody else.
  var additions: UInt32
  package var commit: [UInt8]
  var signature: [UInt8] = []

  private var head: [UInt8] {
    Eviction.magic + [UInt32(author), UInt32(target), additions].flatMap { bigEndianBytes($0) }
  }
  package var encoded: [UInt8] { head + signature + commit }

  /// `group` is the id of the MLS group, here and below.
  init(
    of target: Int, from membership: Membership, group: [UInt8], commit: [UInt8], key: SignatureKey
  ) throws(AgentError) {
    author = membership.ownLeaf
    self.target = target
    self.commit = commit
    additions = membership.roster.additions
    do throws(CryptoFault) {
      signature = try key.sign(Eviction.label, group + head + commit)
    } catch {
      throw AgentError(.mls, "mls", "a removal cannot be signed")
    }
  }

  /// nil: the bytes are something else.
  package init?(_ bytes: [UInt8]) {
    let start = 16 + SealedSignal.signatureBytes
    guard bytes.count >= start, bytes.starts(with: Eviction.magic) else { return nil }
    author = Int(clamping: UInt32(bigEndianBytes: bytes[4..<8]))
    target = Int(clamping: UInt32(bigEndianBytes: bytes[8..<12]))
    guard max(author, target) < MLSLimits.leaves else { return nil }
    additions = UInt32(bigEndianBytes: bytes[12..<16])
    signature = Array(bytes[16..<start])
    commit = Array(bytes[start...])
  }

  /// The commit in an eviction; other payloads as they are.
  static func unwrap(_ payload: [UInt8]) -> [UInt8] { Eviction(payload)?.commit ?? payload }

  /// Whether an admin has signed it, and it is of these members.
  func holds(in membership: Membership, group: [UInt8]) -> Bool {
    membership.enforcesRoles && additions == membership.roster.additions
      && membership.members[target] != nil && !membership.evicted.contains(author)
      && author != target && isSignedByAdmin(of: membership, group: group)
  }

  /// Whether it has ended the epoch before the commit that added this joiner could. The relay cannot tell, and gives out
  /// that commit's Welcome.
  func overtakesWelcome(to epoch: UInt64, _ membership: Membership, group: [UInt8]) -> Bool {
    guard let ended = (try? MLSMessage(decoding: commit))?.place?.epoch else { return false }
    return ended &+ 1 == epoch && additions &+ 1 == membership.roster.additions
      && isSignedByAdmin(of: membership, group: group)
  }

  private func isSignedByAdmin(of membership: Membership, group: [UInt8]) -> Bool {
    guard let admin = membership.members[author], admin.role == .admin,
      let key = try? VerifyKey(CipherSuite.channels, admin.key)
    else { return false }
    return key.isValid(signature, Eviction.label, group + head + commit)
  }
}
