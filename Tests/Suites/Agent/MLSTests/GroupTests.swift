import BaseCrypto
import Testing

@testable import MLS
@testable import MLSCrypto

@Suite("Groups", .timeLimit(.minutes(10)))
struct GroupTests {
  @Test("Members talk, renew keys and leave, in every suite", arguments: CipherSuite.allCases)
  func life(suite: CipherSuite) throws {
    let (alice, bob, carol) = try Rig.trio(suite)
    #expect(alice.authenticator == bob.authenticator)
    #expect(try carol.read(try alice.encrypt("hello")) == "hello")
    try bob.commit(heardBy: [alice, carol])
    #expect(alice.number == 2)
    #expect(alice.authenticator == carol.authenticator)
    let left = try bob.commit([.remove(leaf: UInt32(carol.leaf))], heardBy: [alice, carol])
    #expect(left == nil && carol.state == .removed)
    #expect(alice.group.members.count == 2)
    let secret = try bob.encrypt("for two")
    #expect(try alice.read(secret) == "for two")
    #expect(throws: MLSError.notMember) { try carol.read(secret) }
  }

  @Test("Handshakes may be encrypted: nobody outside sees who is added")
  func privateHandshakes() throws {
    let (alice, bob, carol) = try Rig.trio()
    bob.group.policy.sendsPublicHandshakes = false
    let dave = try Rig.agent("dave")
    let welcome = try #require(try bob.commit([.add(dave.package)], heardBy: [alice, carol]))
    let joined = try Peer(welcome, dave)
    #expect(joined.authenticator == carol.authenticator)
    #expect(try joined.read(try carol.encrypt("hi")) == "hi")
  }

  @Test("A staged commit that is dropped changes nothing; one of an ended epoch cannot be merged")
  func staged() throws {
    let (alice, bob, carol) = try Rig.trio()
    let number = alice.number
    let before = alice.authenticator
    let lost = try alice.group.commit()
    #expect(alice.number == number && alice.authenticator == before)
    try bob.commit(heardBy: [alice, carol])
    let staged = lost.accepted()
    do throws(MLSError) {
      try alice.group.merge(staged)
      Issue.record("a commit of an ended epoch was merged")
    } catch {
      #expect(error == .wrongEpoch(number, current: alice.number))
    }
    #expect(alice.authenticator == bob.authenticator)
  }

  @Test("Proposals wait for a commit, which any member makes; until then nobody sends")
  func proposals() throws {
    let (alice, bob, carol) = try Rig.trio()
    let update = try carol.group.proposeUpdate()
    try alice.follow(update)
    try bob.follow(update)
    #expect(throws: MLSError.proposalsPending) { try alice.encrypt("too early") }
    try bob.commit(heardBy: [alice, carol])
    #expect(carol.authenticator == alice.authenticator)
    #expect(try alice.read(try carol.encrypt("new keys")) == "new keys")
  }

  @Test("An agent joins without an invitation, and replaces its own lost state")
  func externalJoin() throws {
    let (alice, bob, _) = try Rig.trio()
    let dave = try Rig.agent("dave")
    let join = try ExternalJoin(try alice.group.info(), dave, policy: Rig.policy())
    let message = join.message
    try alice.follow(message)
    try bob.follow(message)
    let joined = Peer(join.accepted())
    #expect(joined.authenticator == alice.authenticator)
    #expect(try bob.read(try joined.encrypt("I am in")) == "I am in")
    let again = try ExternalJoin(
      try bob.group.info(), try Rig.agent("dave", key: dave.signatureKey),
      replacing: UInt32(joined.leaf), policy: Rig.policy())
    let second = again.message
    try alice.follow(second)
    #expect(alice.group.members.count == 4)
  }

  @Test("A shared key binds a commit to those who know it")
  func preSharedKey() throws {
    let (alice, bob, carol) = try Rig.trio()
    let name = Array("password".utf8)
    let id = PreSharedKeyID(.external(name), nonce: [UInt8](repeating: 7, count: 32))
    bob.group.preSharedKeys = { $0 == name ? Secret([1, 2, 3]) : nil }
    alice.group.preSharedKeys = { _ in Secret([1, 2, 3]) }
    carol.group.preSharedKeys = { _ in Secret([9]) }
    let commit = try bob.group.commit([.preSharedKey(id)])
    let message = commit.message
    try alice.follow(message)
    #expect(throws: MLSError.invalid(.confirmationTag)) { try carol.follow(message) }
    try bob.group.merge(commit.accepted())
    #expect(alice.authenticator == bob.authenticator)
  }

  @Test("ReInit ends a group: nobody sends in it any more")
  func reInit() throws {
    let (alice, bob, carol) = try Rig.trio()
    let next = ReInit(group: [5], suite: .p256Aes128)
    try bob.commit([.reInit(next)], heardBy: [alice, carol])
    #expect(alice.state == .reInit(next) && bob.state == .reInit(next))
    #expect(throws: MLSError.notMember) { try alice.encrypt("more") }
  }

  @Test("Messages are read once, late ones while their keys are kept, none from far ahead")
  func ratchets() throws {
    let (alice, bob, carol) = try Rig.trio()
    let messages = try (0..<4).map { try alice.encrypt("\($0)") }
    #expect(try bob.read(messages[3]) == "3")
    #expect(try bob.read(messages[1]) == "1")
    #expect(throws: MLSError.replayed) { try bob.read(messages[1]) }
    for _ in 0...Int(MLSLimits.generationsAhead) { _ = try alice.encrypt("passed over") }
    let far = try alice.encrypt("far")
    #expect(throws: MLSError.tooFarAhead(MLSLimits.generationsAhead + 1)) { try bob.read(far) }
    let late = try carol.encrypt("late")
    for _ in 0..<bob.group.policy.pastEpochs { try bob.commit(heardBy: []) }
    #expect(try bob.read(late) == "late")
    try bob.commit(heardBy: [])
    #expect(throws: MLSError.wrongEpoch(1, current: bob.number)) { try bob.read(late) }
  }

  @Test("A message that was changed anywhere is refused and uses up no key")
  func changed() throws {
    let (alice, bob, _) = try Rig.trio()
    let bytes = try alice.group.encrypt(Array("whole".utf8), associated: [1, 2]).encoded
    for at in stride(from: 0, to: bytes.count, by: 3) {
      var wrong = bytes
      wrong[at] ^= 0x10
      #expect(throws: MLSError.self, "byte \(at)") {
        try bob.read(try MLSMessage(decoding: wrong))
      }
    }
    for count in 0..<bytes.count {
      #expect(throws: MLSError.self) { try MLSMessage(decoding: Array(bytes.prefix(count))) }
    }
    #expect(try bob.read(try MLSMessage(decoding: bytes)) == "whole")
  }

  @Test("A group goes on from its kept bytes, and never uses a key twice")
  func kept() throws {
    let (alice, bob, carol) = try Rig.trio()
    try carol.commit(heardBy: [alice, bob])
    _ = try bob.read(try alice.encrypt("one"))
    let bytes = alice.group.encodedState()
    let sent = try (0..<5).map { try alice.encrypt("\($0)") }
    let again = Peer(try Group(resuming: bytes, unsure: 5, policy: Rig.policy()))
    #expect(again.authenticator == alice.authenticator)
    #expect(again.group.members.count == 3)
    for message in sent { _ = try bob.read(message) }
    #expect(try bob.read(try again.encrypt("on")) == "on")
    try again.commit(heardBy: [bob])
    #expect(again.number == bob.number)
    let frame = again.group.encodedFrame()
    let keys = again.group.encodedKeys()
    let third = Peer(try Group(resuming: frame, keys: keys, unsure: 0, policy: Rig.policy()))
    #expect(try bob.read(try third.encrypt("on and on")) == "on and on")
    #expect(throws: MLSError.self) { _ = Peer(try Group(resuming: frame, unsure: 0)) }
    let others = carol.group.encodedKeys()
    #expect(throws: MLSError.self) {
      _ = Peer(try Group(resuming: frame, keys: others, unsure: 0))
    }
    for count in stride(from: 0, to: bytes.count, by: 97) {
      let part = Secret(Array(bytes.exposed.prefix(count)))
      #expect(throws: MLSError.self) { _ = Peer(try Group(resuming: part, unsure: 0)) }
    }
  }
}
