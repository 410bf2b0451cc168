/// What a group's host adds to the rules of the protocol.
public struct MembersPolicy: Sendable {
  /// Whether a member with this credential and signature key may be in the group: the host pins keys to names here.
  public var admits: @Sendable (Credential, _ signatureKey: [UInt8]) -> Bool
  /// Seconds since 1970, for lifetimes of key packages; nil: lifetimes are not looked at.
  public var now: UInt64?
  /// Whether agents may join without an invitation.
  public var allowsExternalJoins: Bool
  /// Commits and proposals in the clear: libraries of Skytale and SLIM agents want them so. By default, OpenMLS accepts
  /// only encrypted ones.
  public var sendsPublicHandshakes: Bool
  /// Earlier epochs whose application messages can still be read; their keys stay in memory that long. So a commit loses no
  /// message in flight. 0 gives the strictest forward secrecy.
  public var pastEpochs: Int
  /// The least size of a message's content.
  public var padding: Int
  /// Generations that a sender may be ahead. A host that has missed messages raises it by their number.
  public var generationsAhead = MLSLimits.generationsAhead
  /// False: a commit takes up every proposal that waits, and none may wait when the member sends. True: it takes up only
  /// `Group.acceptableProposals`, and the host decides when to commit them.
  public var selectsProposals = false
  /// Under `selectsProposals`: whether a commit may take up this proposal of the member at this leaf.
  package var acceptsProposal: @Sendable (Proposal, _ author: Int) -> Bool = { _, _ in true }
  /// Types of extensions that this member's leaf lists from its next commit on.
  package var listedExtensions: [UInt16] = []
  /// The extensions of this member's leaf from its next commit on; nil: they stay.
  package var leafExtensions: [Extension]?

  public init(
    now: UInt64? = nil, allowsExternalJoins: Bool = false, sendsPublicHandshakes: Bool = false,
    pastEpochs: Int = 2, padding: Int = 64,
    admits: @escaping @Sendable (Credential, _ signatureKey: [UInt8]) -> Bool = { _, _ in true }
  ) {
    self.now = now
    self.allowsExternalJoins = allowsExternalJoins
    self.sendsPublicHandshakes = sendsPublicHandshakes
    self.pastEpochs = pastEpochs
    self.padding = padding
    self.admits = admits
  }
}
