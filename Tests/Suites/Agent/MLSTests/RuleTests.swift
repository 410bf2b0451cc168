import BaseCrypto
import Testing

@testable import MLS
@testable import MLSCrypto

/// Breaks each rule of the checklist once, in an input that is right otherwise.
@Suite("The validation checklist", .timeLimit(.minutes(10)))
struct RuleTests {
  @Test("An input that breaks a rule is refused by that rule", arguments: Rule.allCases)
  func refused(rule: Rule) throws {
    let (alice, bob, carol) = try Rig.trio()
    let epoch = alice.number
    let authenticator = alice.authenticator
    #expect(throws: MLSError.invalid(rule)) {
      switch rule.rawValue / 100 {
      case 1: try breakFraming(rule, alice, bob)
      case 2, 3: try breakLeaf(rule, alice, bob, carol)
      case 4: try breakTree(rule, alice, bob)
      case 5: try breakProposals(rule, alice, bob)
      case 6: try breakCommit(rule, alice, bob)
      case 7: try breakExternalCommit(rule, alice)
      default: try breakWelcome(rule, alice)
      }
    }
    #expect(alice.number == epoch && alice.authenticator == authenticator)
  }

  // MARK: framing

  private func breakFraming(_ rule: Rule, _ alice: Peer, _ bob: Peer) throws {
    func send(_ sender: Sender, _ content: Content) throws {
      var framed = bob.group.framed(content, [])
      framed.sender = sender
      try alice.follow(try bob.signed(framed))
    }
    switch rule {
    case .applicationMustBeEncrypted:
      try send(.member(leaf: UInt32(bob.leaf)), .application([1]))
    case .membershipTag:
      var message = try bob.publicMessage(bob.group.framed(.proposal(.remove(leaf: 2)), []))
      message.membershipTag?[0] ^= 1
      try alice.follow(MLSMessage(.publicMessage(message)))
    case .senderIsMember: try send(.member(leaf: 3), .proposal(.remove(leaf: 2)))
    case .paddingIsZero:
      let content = try AuthenticatedContent.sign(
        bob.group.framed(.application([1]), []), as: .privateMessage,
        context: bob.group.epoch.context, with: bob.group.signatureKey)
      var plain = TLSWriter()
      content.framed.content.writeBody(to: &plain)
      content.auth.write(to: &plain)
      plain.append(raw: [0, 1, 0])
      let message = try bob.group.epoch.protection.seal(plain.bytes, of: content, leaf: bob.leaf)
      _ = try alice.read(MLSMessage(.privateMessage(message)))
    case .externalSenderIsListed: try send(.external(index: 0), .proposal(.remove(leaf: 2)))
    case .newMemberSendsOnlyItsOwn: try send(.newMemberProposal, .proposal(.remove(leaf: 2)))
    case .ownMessage: _ = try alice.read(try alice.encrypt("mine"))
    default: Issue.record("no case for \(rule)")
    }
  }

  // MARK: key packages and leaves

  private func breakLeaf(_ rule: Rule, _ alice: Peer, _ bob: Peer, _ carol: Peer) throws {
    func add(_ own: KeyPackageSecrets, _ change: (inout KeyPackage) throws -> Void) throws {
      var package = own.package
      try change(&package)
      _ = try alice.group.commit([.add(package)])
    }
    let dave = try Rig.agent("dave")
    /// Signs leaf and package again after a change of the leaf.
    func leaf(_ change: @escaping (inout LeafNode) -> Void) throws {
      try add(dave) {
        change(&$0.leaf)
        try $0.leaf.sign(with: dave.signatureKey)
        try $0.sign(with: dave.signatureKey)
      }
    }
    switch rule {
    case .keyPackageSuite: try add(try Rig.agent("dave", .p256Aes128)) { _ in }
    case .keyPackageSignature: try add(dave) { $0.signature[3] ^= 1 }
    case .keyPackageLeafSource: try leaf { $0.source = .update }
    case .initKeyDiffers:
      try add(dave) {
        $0.initKey = $0.leaf.encryptionKey
        try $0.sign(with: dave.signatureKey)
      }
    case .leafSignature:
      try add(dave) {
        $0.leaf.signature[3] ^= 1
        try $0.sign(with: dave.signatureKey)
      }
    case .leafLifetime: try leaf { $0.source = .keyPackage(notBefore: 0, notAfter: Rig.now - 1) }
    case .leafCapabilities: try leaf { $0.capabilities.versions = [2] }
    case .leafExtensionsListed: try leaf { $0.extensions = [Extension(type: 0xff01, data: [])] }
    case .leafCredentialSupported: try leaf { $0.capabilities.credentials = [2] }
    case .leafKeysUnique:
      try alice.follow(
        try bob.committed([.add(try Rig.agent("twin", key: carol.group.signatureKey).package)]))
    case .leafSource, .leafEncryptionKeyNew:
      var node = try #require(bob.group.epoch.tree.leaf(bob.leaf))
      node.source = .update
      if rule == .leafSource {
        node.source = .keyPackage(notBefore: 0, notAfter: .max)
      }
      try node.sign(with: bob.group.signatureKey, group: alice.group.id, leaf: UInt32(bob.leaf))
      try alice.follow(try bob.group.propose(.update(node)))
      _ = try alice.group.commit()
    default: Issue.record("no case for \(rule)")
    }
  }

  // MARK: trees

  private func breakTree(_ rule: Rule, _ alice: Peer, _ bob: Peer) throws {
    let id = alice.group.id
    switch rule {
    case .treeHash:
      var info = try alice.group.info()
      let old = info.extensions.firstIndex { $0.type == Extension.ratchetTree }
      var tree = alice.group.epoch.tree
      tree.remove(2)
      info.extensions[try #require(old)].data = tree.encoded
      try info.sign(with: alice.group.signatureKey)
      _ = try info.openTree(alice.group.suite, nil, policy: Rig.policy())
    case .treeShape:
      var writer = TLSWriter()
      writer.append(vector: Array(alice.group.epoch.tree.encoded.dropFirst(2)) + [0])
      _ = try RatchetTree(alice.group.suite, decoding: writer.bytes)
    case .parentHash, .unmergedLeaves:
      try bob.commit(heardBy: [])
      var tree = bob.group.epoch.tree
      var parent = try #require(tree.parent(tree.root))
      if rule == .parentHash { parent.parentHash = [1] } else { parent.unmerged = [2, 0] }
      if rule == .parentHash { parent.encryptionKey[0] ^= 1 }
      tree.setParent(tree.root, parent)
      try tree.validate(group: id, hash: tree.hash())
    case .treeKeysUnique:
      let leaf = try Rig.agent("one").package.leaf
      var tree = RatchetTree(alice.group.suite, first: leaf)
      _ = try tree.add(leaf)
      try tree.validate(group: id, hash: tree.hash())
    default: Issue.record("no case for \(rule)")
    }
  }

  // MARK: proposals

  private func breakProposals(_ rule: Rule, _ alice: Peer, _ bob: Peer) throws {
    let tree = alice.group.epoch.tree
    let suite = alice.group.suite
    func check(_ list: [(Proposal, Sender)]) throws {
      _ = try ProposalList(
        list.map { SentProposal(proposal: $0.0, sender: $0.1, reference: nil) },
        by: .member(leaf: 1), tree: tree, suite: suite)
    }
    let leaf = try #require(tree.leaf(1))
    let committer = Sender.member(leaf: 1)
    switch rule {
    case .noUpdateByCommitter: try check([(.update(leaf), committer)])
    case .noRemoveOfCommitter: try check([(.remove(leaf: 1), committer)])
    case .oneChangePerLeaf:
      try check([(.remove(leaf: 2), committer), (.update(leaf), .member(leaf: 2))])
    case .reInitAlone:
      try check([
        (.reInit(ReInit(group: [1], suite: suite)), committer), (.remove(leaf: 2), committer),
      ])
    case .oneContextChange:
      try check([(.contextExtensions([]), committer), (.contextExtensions([]), committer)])
    case .noExternalInit: try check([(.externalInit([1]), committer)])
    case .memberExists: try check([(.remove(leaf: 3), committer)])
    case .preSharedKeyShape:
      try check([(.preSharedKey(PreSharedKeyID(.external([1]), nonce: [1])), committer)])
    case .updateBySenderOnly: try check([(.update(leaf), .external(index: 0))])
    case .pathRequired:
      try alice.follow(
        try bob.message(Commit(proposals: [.proposal(.remove(leaf: 2))], path: nil)))
    case .knownReference:
      try alice.follow(
        try bob.message(
          Commit(proposals: [.reference([UInt8](repeating: 1, count: 32))], path: nil)))
    case .contextExtensionsSupported:
      _ = try alice.group.commit([.contextExtensions([Extension(type: 0xff01, data: [])])])
    default: Issue.record("no case for \(rule)")
    }
  }

  // MARK: commits

  private func breakCommit(_ rule: Rule, _ alice: Peer, _ bob: Peer) throws {
    let commit = try bob.group.commit()
    let message = commit.message
    guard case .publicMessage(let right) = message.body,
      case .commit(var content) = right.framed.content, var path = content.path
    else {
      Issue.record("not a commit in the clear")
      return
    }
    func signLeaf() throws {
      try path.leaf.sign(
        with: bob.group.signatureKey, group: bob.group.id, leaf: UInt32(bob.leaf))
    }
    switch rule {
    case .confirmationTag:
      var auth = right.auth
      auth.confirmationTag?[0] ^= 1
      let changed = AuthenticatedContent(format: .publicMessage, framed: right.framed, auth: auth)
      try alice.follow(
        MLSMessage(.publicMessage(bob.group.epoch.protection.publicMessage(changed))))
      return
    case .pathLength: path.nodes.removeLast()
    case .pathKeysNew:
      path.nodes[0].encryptionKey = try #require(alice.group.epoch.tree.leaf(0)).encryptionKey
    case .pathLeafSource:
      path.leaf.source = .update
      try signLeaf()
    case .pathParentHash:
      path.leaf.source = .commit(parentHash: [UInt8](repeating: 1, count: 32))
      try signLeaf()
    case .pathSecretFits:
      var applied = try CommitApplied(
        [], by: .member(leaf: UInt32(bob.leaf)), to: bob.group.epoch, policy: Rig.policy())
      _ = applied.tree.replacePath(bob.leaf, path.nodes.map(\.encryptionKey))
      applied.tree.setLeaf(bob.leaf, path.leaf)
      applied.context.treeHash = applied.tree.hash()
      let other = try alice.group.suite.seal(
        Secret.random(32), to: try #require(alice.group.epoch.tree.leaf(0)).encryptionKey,
        label: "UpdatePathNode", context: applied.context.encoded)
      path.nodes[0].sealed = [other]
    default: Issue.record("no case for \(rule)")
    }
    content.path = path
    try alice.follow(try bob.message(content))
  }

  private func breakExternalCommit(_ rule: Rule, _ alice: Peer) throws {
    let eve = try Rig.agent("eve")
    let join = try ExternalJoin(try alice.group.info(), eve, policy: Rig.policy())
    let message = join.message
    guard case .publicMessage(let right) = message.body,
      case .commit(var commit) = right.framed.content
    else {
      Issue.record("not a commit in the clear")
      return
    }
    switch rule {
    case .externalInitOnce: commit.proposals = []
    case .externalPathRequired: commit.path = nil
    case .externalProposalsByValue: commit.proposals.append(.reference([1]))
    case .externalRemovesOwnLeafOnly:
      commit.proposals += [.proposal(.remove(leaf: 1)), .proposal(.remove(leaf: 2))]
    default: Issue.record("no case for \(rule)")
    }
    var framed = right.framed
    framed.content = .commit(commit)
    var content = try AuthenticatedContent.sign(
      framed, as: .publicMessage, context: alice.group.epoch.context, with: eve.signatureKey)
    content.auth.confirmationTag = right.auth.confirmationTag
    try alice.follow(
      MLSMessage(
        .publicMessage(
          PublicMessage(framed: content.framed, auth: content.auth, membershipTag: nil))))
  }

  // MARK: Welcomes

  private func breakWelcome(_ rule: Rule, _ alice: Peer) throws {
    let dave = try Rig.agent("dave")
    let eve = try Rig.agent("eve")
    let suite = alice.group.suite
    let commit = try alice.group.commit([.add(dave.package)])
    let given = commit.welcome
    let welcome = try #require(given)
    let entry = welcome.entries[0]
    let opened = try suite.open(
      entry.sealed, with: dave.initKey, label: "Welcome", context: welcome.groupInfo)
    let secrets = try GroupSecrets(decoding: opened)
    let middle = EpochSecrets.middle(suite, joiner: secrets.joiner, preShared: nil)
    let keys = WelcomeKeys(suite, middle: middle)
    var info = try GroupInfo(
      decoding: try suite.open(keys.key, nonce: keys.nonce, associated: [], welcome.groupInfo)
        .exposed)
    /// The Welcome with another GroupInfo, or for somebody else.
    func join(_ own: KeyPackageSecrets) throws {
      let sealedInfo = try suite.seal(keys.key, nonce: keys.nonce, associated: [], info.encoded)
      let sealed = try suite.seal(
        opened, to: own.package.initKey, label: "Welcome", context: sealedInfo)
      let changed = Welcome(
        suite: welcome.suite,
        entries: [.init(receiver: own.package.reference(suite), sealed: sealed)],
        groupInfo: sealedInfo)
      _ = try Peer(changed, own)
    }
    switch rule {
    case .groupInfoSignature: info.signature[0] ^= 1
    case .welcomeSuite:
      info.context.suite = 3
      try info.sign(with: alice.group.signatureKey)
    case .ownLeafInTree: return try join(eve)
    case .welcomeConfirmation:
      info.confirmationTag[0] ^= 1
      try info.sign(with: alice.group.signatureKey)
    case .branchMembers:
      let id = PreSharedKeyID(.resumption(.branch, group: [1], epoch: 1), nonce: [])
      return try Group.check([id], info, successor: nil)
    case .reInitParameters:
      return try Group.check([], info, successor: ReInit(group: [9], suite: suite))
    default: Issue.record("no case for \(rule)")
    }
    try join(dave)
  }
}

extension Peer {
  func publicMessage(_ framed: FramedContent) throws -> PublicMessage {
    var content = try AuthenticatedContent.sign(
      framed, as: .publicMessage, context: group.epoch.context, with: group.signatureKey)
    if case .commit = framed.content {
      content.auth.confirmationTag = [UInt8](repeating: 0, count: 32)
    }
    return group.epoch.protection.publicMessage(content)
  }
  func signed(_ framed: FramedContent) throws -> MLSMessage {
    MLSMessage(.publicMessage(try publicMessage(framed)))
  }
  /// A commit with a tag that is wrong: rules before it refuse it.
  func message(_ commit: Commit) throws -> MLSMessage {
    try signed(group.framed(.commit(commit), []))
  }
  /// A commit of proposals that this library would refuse to make.
  func committed(_ proposals: [Proposal]) throws -> MLSMessage {
    try message(Commit(proposals: proposals.map { .proposal($0) }, path: nil))
  }
}
