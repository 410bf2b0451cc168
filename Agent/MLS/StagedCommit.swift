public import BaseCrypto

/// What a commit changes.
public struct CommitEffect: Equatable, Sendable {
  /// The epoch that it begins.
  public var epoch: UInt64
  public var committer: Sender
  public var added: [Member] = []
  public var removed: [Member] = []
  public var updated: [Int] = []
  /// This member is not in the group any more.
  public var removesSelf = false
  public var reInit: ReInit?
  public var extensions: [Extension]?
  /// The authenticated data of another member's commit.
  public var associated: [UInt8] = []

  public struct Member: Equatable, Sendable {
    public var leaf: Int
    public var credential: Credential
    public var signatureKey: [UInt8]
  }
}

/// A checked commit that has not taken effect. Merge it once the relay has accepted it, or drop it: nothing has changed then.
public struct StagedCommit: ~Copyable, Sendable {
  public let effect: CommitEffect
  /// nil: this member is removed by it.
  let next: Epoch?
  /// The epoch that it ends; in another one it cannot be merged.
  let base: UInt64
  let baseTag: [UInt8]

  /// The members of the epoch that it begins; nil: this member is removed by it.
  package var members: [(leaf: Int, node: LeafNode)]? {
    next?.tree.members.map { ($0.index, $0.leaf) }
  }
}

/// An own commit with the messages that go with it.
public struct OwnCommit: ~Copyable, Sendable {
  /// For the members.
  public let message: MLSMessage
  /// For the added members, once the relay has accepted the commit; nil: none was added.
  public let welcome: Welcome?
  public let staged: StagedCommit

  /// For `Group.merge`.
  public consuming func accepted() -> StagedCommit { staged }
}

extension Group {
  /// Begins the commit's epoch. Throws, with nothing changed, when the group has gone on since the commit was staged.
  public mutating func merge(_ staged: consuming StagedCommit) throws(MLSError) {
    guard staged.base == number, staged.baseTag == epoch.confirmationTag else {
      throw .wrongEpoch(staged.base, current: number)
    }
    let reInit = staged.effect.reInit
    guard let next = staged.next else {
      proposals = []
      offered = [:]
      state = .removed
      past = []
      resumptions = [:]
      return
    }
    begin(next)
    if let reInit { state = .reInit(reInit) }
  }

  /// Begins the epoch of an own commit from what `encodedState(merging:)` gave when it was staged. Keys of messages that
  /// came since then stay used.
  public mutating func merge(stored bytes: Secret) throws(MLSError) {
    let stored = try Group(resuming: bytes, unsure: 0, policy: policy, preSharedKeys: preSharedKeys)
    guard stored.id == id, stored.number == number + 1 else {
      throw .wrongEpoch(stored.number, current: number)
    }
    begin(stored.epoch)
    state = stored.state
  }

  private mutating func begin(_ next: Epoch) {
    proposals = []
    offered = [:]
    past.insert(epoch, at: 0)
    if past.count > policy.pastEpochs { past.removeLast(past.count - policy.pastEpochs) }
    epoch = next
    resumptions[number] = epoch.secrets.resumption
    if resumptions.count > 16, let oldest = resumptions.keys.min() { resumptions[oldest] = nil }
  }
}
