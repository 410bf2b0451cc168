import AgentStore
import Base
import BaseCrypto
import ChannelMessages
import Codec
import FoundationEssentials
import MLSCrypto

@testable import AgentChannels
@testable import AgentKit
@testable import CallCrypto

/// The keys and the trust of one process that calls or serves `acme/work`, without a network. A test plays the relay.
final class CallParty {
  static let now: Int64 = 1_800_000_000
  static let day: Int64 = 86_400
  static let skill = try! SkillAddress(checking: "acme/work")
  let settings: AgentSettings
  let trust: SkillTrust
  let secrets: SkillSecrets
  let signer = try! SignatureKey.generate(ChannelEngine.suite)
  lazy var keyring = try! QueueKeyring(Self.skill.queue, settings.forCalls, secrets, trust.roots)
  /// By lane; the main queue's has the empty name.
  private var openers: [String: RequestOpener] = [:]
  private let store: AgentStore

  /// `root` nil: the process has a plain API key.
  init(
    _ root: TenantRoot?, secret: String? = nil, issued: Int64 = now,
    _ change: (inout CredentialTerms) -> Void = { _ in }
  ) throws {
    let directory =
      FileManager.default.temporaryDirectory.path + "/posthouse-party-" + UUID().uuidString
    var settings = AgentSettings(relay: "", api: "", identity: "shop", directory: directory)
    var terms = CredentialTerms(agent: "shop", skills: ["work"])
    change(&terms)
    settings.credential = try root?.issue(terms, at: issued)
    settings.skillSecret = secret
    self.settings = settings
    store = try AgentStore(directory: directory, key: nil)
    trust = SkillTrust(settings.forCalls, store)
    secrets = SkillSecrets(settings.forCalls, store)
  }

  deinit {
    store.end()
    try? FileManager.default.removeItem(atPath: settings.directory)
  }

  /// Returns the queue's configuration after this worker has joined it.
  @discardableResult
  func serve(_ before: QueueConfig = QueueConfig(), at time: Int64 = now) throws -> QueueConfig {
    guard keyring.receive(before) else { throw CryptoFault.badKey }
    var config = before
    config.identity = keyring.identity
    if keyring.needsKey(at: time, isEndorsementStored: true) {
      config.keys.append(try keyring.makeKey(at: time))
    }
    _ = keyring.receive(config)
    return config
  }

  /// Returns the code with which this caller refuses the newest key; nil: it accepts the key.
  func refusal(
    of config: QueueConfig, named: String = "acme/work", as resolved: String? = nil,
    at time: Int64 = now
  ) -> String? {
    do {
      _ = try trust.check(
        config.keys.last!, identity: config.identity, of: SkillAddress(checking: resolved ?? named),
        named: SkillAddress(checking: named), at: time)
      return nil
    } catch {
      return error.code
    }
  }

  func session(to config: QueueConfig, as name: String = "shop") throws -> CallSession {
    let key = config.keys.last!
    let session = try CallSession(to: key, of: Self.skill.queue, by: name, signer)
    if let credential = settings.credential {
      let endorsement = Endorsement(of: key, identity: config.identity, in: Self.skill.queue)
      try session.certify(by: credential, agreementKey: endorsement?.agreementKey)
    }
    return session
  }

  /// Opens the first piece of a request in the session. `isForged`: its maker has only the session's key.
  func open(
    _ session: CallSession, tenant: String = "acme", isForged: Bool = false, submitted: Int64 = now,
    sealedFor sealedLane: String = "", in lane: String = "", at time: Int64 = now, user: String = ""
  )
    throws -> RequestOpener.Request
  {
    let id = [UInt8](repeating: 7, count: 16)
    var head = session.head
    head.resultKey = Random.bytes(16)
    head.submittedUnix = submitted
    head.lane = sealedLane
    head.user = user
    var chain = PieceChain(
      key: session.key, id: id, authentication: isForged ? nil : session.authentication)
    let sealed = try chain.seal(Piece(form: 1, data: [42], isLast: true), head: head.encoded())
    let piece = QueuePiece(data: session.encapsulated + sealed, last: true)
    let queue = Self.skill.queue.inLane(lane) ?? Self.skill.queue
    var opener =
      openers[lane]
      ?? RequestOpener(queue, trust, requiresAuthentication: settings.credential != nil)
    defer { openers[lane] = opener }
    opener.forgetVerdicts()
    return try opener.open(
      QueueResponse(piece: piece, id: id, keyID: session.keyID, tenant: tenant), with: keyring,
      at: time)
  }
}
