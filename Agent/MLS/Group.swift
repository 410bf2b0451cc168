public import BaseCrypto
public import MLSCrypto

/// Everything that belongs to one epoch of a group.
struct Epoch: Sendable {
  var tree: RatchetTree
  var keys: PrivateTree
  var transcript: Transcript
  var confirmationTag: [UInt8]
  /// Context and secrets of the epoch, and the keys of its messages.
  var protection: MessageProtection

  var context: GroupContext { protection.context }
  var secrets: EpochSecrets { protection.secrets }
}

/// Finds secrets that agents share outside of MLS.
public typealias PreSharedKeySource = @Sendable (_ name: [UInt8]) -> Secret?

/// One member's place in a group. It changes only by `merge`, `receive` and what this member sends; a copy would use keys twice,
/// so there is none.
///
/// Posthouse has its own MLS, because neither Debian nor the Swift toolchain has a C or Swift library with the whole
/// protocol. A commit renews the keys above its author's leaf (`renewsKeys`), which locks out anybody who has learned old
/// keys. The root secret of an epoch's message keys is deleted when the epoch begins, as it could otherwise decrypt the
/// messages whose own keys are deleted (section 9.2).
public struct Group: ~Copyable, Sendable {
  public let suite: CipherSuite
  public internal(set) var signatureKey: SignatureKey
  public var policy: MembersPolicy
  public var preSharedKeys: PreSharedKeySource
  var epoch: Epoch
  /// The last epochs, newest first: their application messages may come late.
  var past: [Epoch] = []
  /// Proposals that wait for a commit, in the order in which they came.
  var proposals: [SentProposal] = []
  /// Private keys of own Update proposals, by their public halves.
  var offered: [[UInt8]: KeyPair] = [:]
  /// Resumption secrets of the last epochs.
  var resumptions: [UInt64: Secret] = [:]
  public internal(set) var state = State.member
  /// Extensions of the GroupInfo that this member joined by; not kept.
  public internal(set) var joinExtensions: [Extension] = []
  /// The leaf that signed that GroupInfo; not kept.
  public internal(set) var joinSigner: Int?

  public enum State: Equatable, Sendable {
    case member
    /// Another member removed this one: nothing can be sent or read any more.
    case removed
    /// A commit ended the group in favour of a new one.
    case reInit(ReInit)
  }

  init(
    _ epoch: Epoch, _ signatureKey: SignatureKey, policy: MembersPolicy,
    preSharedKeys: @escaping PreSharedKeySource
  ) {
    suite = signatureKey.suite
    self.signatureKey = signatureKey
    self.policy = policy
    self.preSharedKeys = preSharedKeys
    self.epoch = epoch
    resumptions[epoch.context.epoch] = epoch.secrets.resumption
  }

  /// A new group with this agent alone in it (section 11).
  public init(
    creating id: [UInt8], _ own: KeyPackageSecrets, extensions: [Extension] = [],
    policy: MembersPolicy = MembersPolicy(),
    preSharedKeys: @escaping PreSharedKeySource = { _ in nil }
  ) throws(MLSError) {
    let suite = own.signatureKey.suite
    guard !extensions.hasRepeats else { throw .invalid(.contextExtensionsSupported) }
    try LeafRules(suite: suite, extensions: extensions, policy: policy).check([own.package])
    var tree = RatchetTree(suite, first: own.package.leaf)
    let context = GroupContext(
      suite: suite.rawValue, group: id, epoch: 0, treeHash: tree.hash(), transcript: [],
      extensions: extensions)
    let secrets = EpochSecrets(suite, epoch: Secret.random(suite.hashBytes))
    let tag = suite.mac(secrets.confirmation, [])
    let epoch = Epoch(
      tree: tree, keys: PrivateTree(leaf: 0, keys: [0: own.leafKey]),
      transcript: Transcript(
        confirmed: [], interim: Transcript.interim(suite, confirmed: [], tag: tag)),
      confirmationTag: tag,
      protection: MessageProtection(suite: suite, context: context, secrets: secrets, leaves: 1))
    self.init(epoch, own.signatureKey, policy: policy, preSharedKeys: preSharedKeys)
  }

  // MARK: facts

  public var id: [UInt8] { epoch.context.group }
  public var number: UInt64 { epoch.context.epoch }
  public var ownLeaf: Int { epoch.keys.leaf }
  public var extensions: [Extension] { epoch.context.extensions }
  /// Members with the places of their leaves.
  public var members: [(leaf: Int, node: LeafNode)] {
    epoch.tree.members.map { ($0.index, $0.leaf) }
  }
  /// Equal for all members of an epoch, and for nobody else: compare it to find a fork.
  public var authenticator: [UInt8] { epoch.secrets.authenticator.exposed }

  /// A secret that only members of this epoch can compute (section 8.5).
  public func export(label: String, context: [UInt8], count: Int) throws(MLSError) -> Secret {
    guard state != .removed else { throw .notMember }
    guard (1...255 * suite.hashBytes).contains(count) else {
      throw .tooLarge(count, limit: 255 * suite.hashBytes)
    }
    return epoch.secrets.export(suite, label: label, context: context, count: count)
  }

  /// Opens what was sealed to the encryption key of this member's leaf; nil: it was not.
  package func open(_ sealed: HpkeSealed, label: String, context: [UInt8]) -> Secret? {
    guard let own = epoch.keys.keys[2 * ownLeaf] else { return nil }
    return try? suite.open(sealed, with: own, label: label, context: context)
  }

  /// The group's state for joiners without an invitation, with the tree (section 12.4.3.2).
  public func info(forExternalJoins: Bool = true) throws(MLSError) -> GroupInfo {
    guard state == .member else { throw .notMember }
    return try GroupInfo.make(
      epoch, signer: epoch.keys.leaf, signatureKey, withExternalKey: forExternalJoins)
  }

  // MARK: sending

  /// Encrypts application data. `associated` travels in the clear and is authenticated.
  public mutating func encrypt(
    _ data: [UInt8], associated: [UInt8] = []
  ) throws(MLSError) -> MLSMessage {
    guard state == .member else { throw .notMember }
    guard proposals.isEmpty || policy.selectsProposals else { throw .proposalsPending }
    let framed = framed(.application(data), associated)
    let content = try AuthenticatedContent.sign(
      framed, as: .privateMessage, context: epoch.context, with: signatureKey)
    return MLSMessage(
      .privateMessage(
        try epoch.protection.seal(content, leaf: epoch.keys.leaf, padding: policy.padding)))
  }

  /// The generation of the key for this member's next application message.
  package mutating func nextGeneration() throws(MLSError) -> UInt32 {
    let suite = suite
    let leaf = ownLeaf
    return try epoch.protection.tree.withRatchet(suite, leaf, .application) { $0.next }
  }

  /// Proposes a change; a later commit of any member carries it out.
  public mutating func propose(
    _ proposal: Proposal, associated: [UInt8] = []
  ) throws(MLSError) -> MLSMessage {
    guard state == .member else { throw .notMember }
    guard proposals.count < MLSLimits.proposals else {
      throw .tooLarge(proposals.count + 1, limit: MLSLimits.proposals)
    }
    let (message, content) = try handshake(framed(.proposal(proposal), associated))
    proposals.append(
      SentProposal(
        proposal: proposal, sender: content.framed.sender, reference: content.reference(suite),
        bytes: proposal.encoded.count))
    return message
  }

  /// Proposes new keys for this member.
  public mutating func proposeUpdate() throws(MLSError) -> MLSMessage {
    guard state == .member, var leaf = epoch.tree.leaf(ownLeaf) else { throw .notMember }
    let suite = suite
    let pair = try mls("update") { () throws(CryptoFault) in try suite.generateKeyPair() }
    leaf.encryptionKey = pair.publicKey
    leaf.source = .update
    try leaf.sign(with: signatureKey, group: id, leaf: UInt32(ownLeaf))
    let message = try propose(.update(leaf))
    offered[pair.publicKey] = pair
    return message
  }

  func framed(_ content: Content, _ associated: [UInt8]) -> FramedContent {
    FramedContent(
      group: id, epoch: number, sender: .member(leaf: UInt32(ownLeaf)), associated: associated,
      content: content)
  }

  private mutating func handshake(
    _ framed: FramedContent
  ) throws(MLSError) -> (MLSMessage, AuthenticatedContent) {
    let isPublic = policy.sendsPublicHandshakes
    let content = try AuthenticatedContent.sign(
      framed, as: isPublic ? .publicMessage : .privateMessage, context: epoch.context,
      with: signatureKey)
    return (try protect(content), content)
  }

  /// In the form that the content was signed for.
  mutating func protect(_ content: AuthenticatedContent) throws(MLSError) -> MLSMessage {
    if content.format == .publicMessage {
      return MLSMessage(.publicMessage(epoch.protection.publicMessage(content)))
    }
    return MLSMessage(
      .privateMessage(
        try epoch.protection.seal(content, leaf: epoch.keys.leaf, padding: policy.padding)))
  }

  /// Drops proposals that nobody is to commit. Other members still have them.
  public mutating func clearProposals() { proposals = [] }
}

extension GroupInfo {
  static func make(
    _ epoch: Epoch, signer: Int, _ key: SignatureKey, withExternalKey: Bool, more: [Extension] = []
  ) throws(MLSError) -> GroupInfo {
    var extensions = more + [Extension(type: Extension.ratchetTree, data: epoch.tree.encoded)]
    if withExternalKey {
      let pair = try epoch.externalKey(key.suite)
      var writer = TLSWriter()
      writer.append(vector: pair.publicKey)
      extensions.append(Extension(type: Extension.externalPublicKey, data: writer.bytes))
    }
    var info = GroupInfo(
      context: epoch.context, extensions: extensions, confirmationTag: epoch.confirmationTag,
      signer: UInt32(signer))
    try info.sign(with: key)
    return info
  }
}

extension Epoch {
  /// Whoever joins without an invitation encrypts to it (section 8.3).
  func externalKey(_ suite: CipherSuite) throws(MLSError) -> KeyPair {
    let secret = secrets.external
    return try mls("external key") { () throws(CryptoFault) in try suite.deriveKeyPair(secret) }
  }
}
