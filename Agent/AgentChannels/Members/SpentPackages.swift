import Base
import MLSCrypto

/// The key packages by which members have come into a group. Every member records the additions that it sees, and a Welcome has
/// the earlier ones. They are no part of the `Roster`, because a commit of version 0.2.0 would drop them.
/// An admin of that version accepts a replayed join request, which can bring back a member that it has removed.
/// A member that such an admin adds knows only the packages that were added since.
struct SpentPackages: Equatable {
  /// Beyond so many, the oldest are forgotten.
  static let most = 4_096

  /// The first bytes of the hash of each package's leaf key, oldest first.
  private var hashes: [UInt64] = []

  init() {}

  private static func hash(_ leaf: Leaf) -> UInt64 {
    UInt64(bigEndianBytes: CipherSuite.channels.hash(leaf.encryptionKey)[..<8])
  }

  func contains(_ leaf: Leaf) -> Bool { hashes.contains(SpentPackages.hash(leaf)) }

  /// A package that is added again takes no second place, so replays push no other one out.
  mutating func record(_ leaves: [Leaf]) {
    if leaves.isEmpty { return }
    let known = Set(hashes)
    let new = leaves.filter { $0.isFromKeyPackage }.map(SpentPackages.hash)
    hashes = (hashes + new.filter { !known.contains($0) }.sorted()).suffix(SpentPackages.most)
  }

  func write(to buffer: inout SecretBuffer) {
    buffer.append(list: hashes) { $0.append(bigEndian: $1) }
  }

  /// A missing or malformed list is an empty one.
  init(from reader: inout RowReader) {
    hashes = (reader.list { $0.number(8) } ?? []).suffix(SpentPackages.most)
  }
}
