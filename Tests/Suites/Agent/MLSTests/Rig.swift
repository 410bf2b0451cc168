import BaseCrypto
import Testing

@testable import MLS
@testable import MLSCrypto

/// Makes agents and groups for tests. Time stands still at `now`.
enum Rig {
  static let now: UInt64 = 1_800_000_000

  static func agent(
    _ name: String, _ suite: CipherSuite = .x25519Aes128Ed25519, key: SignatureKey? = nil,
    capabilities: Capabilities = Capabilities()
  ) throws -> KeyPackageSecrets {
    try KeyPackageSecrets(
      try key ?? SignatureKey.generate(suite), credential: .basic(identity: Array(name.utf8)),
      notBefore: now - 3600, notAfter: now + 86_400, capabilities: capabilities)
  }

  static func policy(publicHandshakes: Bool = true) -> MembersPolicy {
    MembersPolicy(
      now: now, allowsExternalJoins: true, sendsPublicHandshakes: publicHandshakes, padding: 32)
  }

  static func group(_ own: KeyPackageSecrets, extensions: [Extension] = []) throws -> Group {
    try Group(creating: Array("g".utf8), own, extensions: extensions, policy: policy())
  }

  /// Alice, Bob and Carol in one group, in the same epoch.
  static func trio(
    _ suite: CipherSuite = .x25519Aes128Ed25519, extensions: [Extension] = []
  ) throws -> (alice: Peer, bob: Peer, carol: Peer) {
    let alice = Peer(try group(try agent("alice", suite), extensions: extensions))
    let bob = try agent("bob", suite)
    let carol = try agent("carol", suite)
    let welcome = try #require(
      try alice.commit([.add(bob.package), .add(carol.package)], heardBy: []))
    return (alice, try Peer(welcome, bob), try Peer(welcome, carol))
  }
}

/// A member for tests: macros cannot look at values that are not copyable.
final class Peer {
  var group: Group
  init(_ group: consuming Group) { self.group = group }
  init(_ welcome: Welcome, _ own: KeyPackageSecrets) throws {
    group = try Group(joining: welcome, [own], policy: Rig.policy())
  }

  var number: UInt64 { group.number }
  var authenticator: [UInt8] { group.authenticator }
  var state: Group.State { group.state }
  var leaf: Int { group.ownLeaf }

  /// Commits, has the others take it over the wire, and merges it.
  @discardableResult
  func commit(_ changes: [Proposal] = [], heardBy others: [Peer]) throws -> Welcome? {
    let commit = try group.commit(changes)
    let message = commit.message
    let welcome = commit.welcome
    for other in others { try other.follow(message) }
    try group.merge(commit.accepted())
    return welcome
  }

  func encrypt(_ text: String) throws -> MLSMessage { try group.encrypt(Array(text.utf8)) }

  /// Takes a commit or a proposal of another member.
  func follow(_ message: MLSMessage) throws {
    switch try group.receive(try MLSMessage(decoding: message.encoded)) {
    case .commit(let staged): try group.merge(staged)
    case .proposal: break
    case .application: Issue.record("application data where a handshake was due")
    }
  }

  func read(_ message: MLSMessage) throws -> String {
    switch try group.receive(try MLSMessage(decoding: message.encoded)) {
    case .application(let data, _, _, _): return String(decoding: data, as: UTF8.self)
    default: return ""
    }
  }
}
