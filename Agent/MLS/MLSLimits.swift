/// Bounds on everything that others send. A value above a bound is refused with its name, and changes nothing.
public enum MLSLimits {
  /// Bytes of a message: as many as a relay takes.
  public static let messageBytes = 4 << 20
  /// Values in lists of one message, all lists together.
  static let items = 1 << 20
  /// Leaves of a tree.
  public static let leaves = 65_536
  /// Bytes of a tree. A Welcome has the tree, so this is four times as much as a group that can still add members.
  static let treeBytes = 16 << 20
  /// The highest epoch that a Welcome or a stored state may name, so that sums of epochs never overflow.
  static let epoch: UInt64 = 1 << 62
  /// Bytes of all proposals that wait, and of each one from outside the group. Outsiders can fill only half of the space.
  static let proposalBytes = 8 << 20
  static let outsiderProposalBytes = 64 << 10
  /// Proposals in a commit.
  public static let proposals = 1_024
  /// Waiting proposals of senders outside the group, so that they leave space for those of members. A channel's agent never
  /// commits one, but another library's commit may refer to it.
  static let outsiderProposals = 64
  /// Proposals that are tried one by one when they are invalid together; the rest is left out of the commit.
  static let proposalsTried = 64
  /// Extensions in a list; bytes of each.
  public static let extensions = 64
  public static let extensionBytes = MLSLimits.messageBytes
  /// Certificates of a chain; bytes of a credential.
  static let certificates = 16
  public static let credentialBytes = 16_384
  /// Types in a list of capabilities.
  static let capabilities = 256
  /// Bytes of a key, a signature or a hash.
  static let keyBytes = 1_024
  /// Bytes of a group's id, and of a pre-shared key's.
  public static let nameBytes = 1_024
  /// Seconds that another agent's clock may be ahead.
  static let clockSeconds: UInt64 = 300
  /// Generations that a sender may be ahead: each costs a derivation.
  public static let generationsAhead: UInt32 = 1_000
  /// Keys of messages that have not come yet, for each sender and kind; the oldest go first.
  public static let retainedKeys = 256
  /// Such keys of all senders in an epoch. A sender that would exceed it loses its own.
  static let retainedKeysAnEpoch = 65_536
  /// Messages that one key schedule may encrypt for a sender before a commit is due (RFC 9420 section 15.1 and AES-GCM's bound).
  public static let messagesAnEpoch: UInt32 = 1 << 24
}
