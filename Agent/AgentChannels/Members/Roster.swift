import Base
import BaseCrypto
package import MLS
import MLSCrypto

/// A leaf of the group's tree, as far as the roster depends on it.
package struct Leaf: Equatable {
  package var name: String
  /// The credential as it is: different bytes may decode to one name.
  package var credential: Credential
  package var key: [UInt8]
  var encryptionKey: [UInt8]
  /// The member has not committed since it was added.
  var isFromKeyPackage: Bool
  var enforcesRoles: Bool
  var knowsAudiences: Bool
  /// A `MemberProof`, unchecked.
  package var proof: [UInt8]?

  init(_ node: LeafNode) {
    name = node.credential.name
    credential = node.credential
    key = node.signatureKey
    encryptionKey = node.encryptionKey
    isFromKeyPackage = if case .keyPackage = node.source { true } else { false }
    enforcesRoles = node.capabilities.extensions.contains(Roster.extensionType)
    knowsAudiences = node.capabilities.extensions.contains(Audience.capability)
    proof = node.extensions.first { $0.type == Roster.extensionType }?.data
  }

  static func table(_ members: [(leaf: Int, node: LeafNode)]) -> [Int: Leaf] {
    Dictionary(pairs: members.map { ($0.leaf, Leaf($0.node)) })
  }
}

/// What a commit does to the tree.
struct TreeChange {
  let committer: Int
  let before: [Int: Leaf]
  let after: [Int: Leaf]
  /// A leaf whose member was replaced is in both.
  let added: Set<Int>
  let removed: Set<Int>

  /// `known`: leaves that the commit adds. The trees do not show one whose member is added again by the same key package.
  init(by committer: Int, from before: [Int: Leaf], to after: [Int: Leaf], adding known: [Int]) {
    self.committer = committer
    self.before = before
    self.after = after
    let fresh = after.filter {
      $1.isFromKeyPackage && $1.encryptionKey != before[$0]?.encryptionKey
    }
    let added = Set(fresh.keys).union(known.filter { after[$0] != nil })
    self.added = added
    removed = Set(before.keys.filter { after[$0] == nil || added.contains($0) })
  }

  var remaining: [Int] { before.keys.filter { !removed.contains($0) }.sorted() }
}

/// Tenants, roles and open invitations of a channel. Every commit and Welcome of this kit carries it whole (`RosterNote`), so
/// all members have the same one in an epoch.
///
/// An agent has no roster if an older SDK added it, or if its directory has format 2. It then makes a *provisional* one, in
/// which every member is an admin without a tenant. Only the creator's provisional roster becomes the channel's. A member
/// that joined with an older version commits once after its upgrade, to list `extensionType`. When the last one has done
/// so, an admin commits to share the roster, and the rules are enforced from then on.
package struct Roster: Equatable, Sendable {
  /// A leaf lists it among its capabilities when its agent keeps a roster. Also the type of the extensions that carry a roster
  /// in a Welcome, an invitation's proof in a key package, and a `MemberProof` in a leaf.
  static let extensionType: UInt16 = 0xf0a3
  /// Former names that are remembered. Beyond that every guest is shown with its tenant.
  static let mostFormerNames = 1_024
  static let mostInvitations = 256

  package struct Entry: Equatable, Sendable {
    package var tenant: String?
    package var role: Role
    package var isVerified = false
    /// The member has asked to be removed, which any member may then do.
    var isLeaving = false

    /// Of a member that an older SDK added: it may do everything, as in that SDK.
    package static let unknown = Entry(tenant: nil, role: .admin)
    var isVerifiedAdmin: Bool { isVerified && role == .admin }
  }

  /// By leaf.
  var entries: [Int: Entry] = [:]
  package var invitations: [OpenInvitation] = []
  /// Hashes of the names of departed members that were no guests.
  var formerNames: Set<UInt32> = []
  /// Counts the commits that have added members. It begins anywhere, so that two groups of one name differ in it.
  var additions = UInt32(truncatingIfNeeded: Random.uint64())
  package var requiresVerified = false
  /// Made up by an agent that has not been sent a roster. It replaces nobody's.
  var isProvisional = false

  package static func hash(_ name: String) -> UInt32 {
    UInt32(bigEndianBytes: CipherSuite.channels.hash(Array(name.utf8))[..<4])
  }

  /// The roster after a commit that says nothing about it. `home` is the channel's tenant.
  func following(_ change: TreeChange, home: String) -> Roster {
    var next = self
    for leaf in change.removed.sorted() {
      guard let entry = next.entries.removeValue(forKey: leaf), entry.tenant ?? home == home,
        next.formerNames.count < Roster.mostFormerNames, let name = change.before[leaf]?.name
      else { continue }
      next.formerNames.insert(Roster.hash(name))
    }
    // Where roles are not enforced, a member can add others. They get no more than it has.
    let role = entries[change.committer]?.role ?? .member
    for leaf in change.added { next.entries[leaf] = Entry(tenant: nil, role: role) }
    if !change.added.isEmpty { next.additions &+= 1 }
    return next
  }

  /// The invitations once they have been ended. They stay, so that their tokens are refused too.
  var endedInvitations: [OpenInvitation] {
    invitations.map { one in
      var ended = one
      ended.expires = 0
      return ended
    }
  }

  /// Whether every member is marked as verified, and enforces roles.
  func canRequireVerified(_ leaves: [Int: Leaf]) -> Bool {
    entries.allSatisfy { $1.isVerified && leaves[$0]?.enforcesRoles == true }
  }

  /// The names that programs see, by leaf. A guest has its tenant before its name where the name alone could be another's.
  func labels(_ leaves: [Int: Leaf], home: String) -> [Int: String] {
    var labels = leaves.mapValues { $0.name }
    let guests = entries.compactMapValues { $0.tenant == home ? nil : $0.tenant }
    if guests.isEmpty { return labels }
    var uses: [String: Int] = [:]
    for name in labels.values { uses[name, default: 0] += 1 }
    let tenants = Set(guests.values).union([home])
    for (leaf, tenant) in guests {
      guard let name = labels[leaf] else { continue }
      let looksQualified = name.firstIndex(of: "/").map { tenants.contains(String(name[..<$0])) }
      let wasTaken =
        formerNames.count >= Roster.mostFormerNames || formerNames.contains(Roster.hash(name))
      if uses[name] != 1 || wasTaken || looksQualified == true {
        labels[leaf] = "\(tenant)/\(name)"
      }
    }
    return labels
  }
}
