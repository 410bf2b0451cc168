import AgentBase
import Base
import BaseCrypto
import ChannelMessages
import MLSCrypto

@testable import CallCrypto

/// Opens the heads of sealed requests with the skill's secret, so that the checks know which call has which id.
struct HeadReader {
  private let skill: QueueName
  private let secret: QueueSecret
  /// By id.
  private var keys: [UInt64: KeyPair] = [:]
  /// By their encapsulated keys.
  private var sessions: [[UInt8]: CallSession] = [:]

  init(_ skill: QueueName) {
    self.skill = skill
    let secrets = SkillSecrets(SimAgent.settings(of: "reader"), MemoryStore())
    secret = try! QueueSecret(secrets.candidates(for: skill)[0].secret, of: skill)
  }

  mutating func add(_ key: QueueKey) { keys[key.id] = try? secret.unwrap(key) }

  /// `submit`: with the first piece of a request.
  mutating func head(of submit: QueueRequest) throws(CryptoFault) -> CallHead {
    guard let sealed = submit.piece, let pair = keys[submit.keyID] else { throw .badKey }
    let encapsulated = Array(sealed.data.prefix(CallSession.encapsulatedBytes))
    if sessions[encapsulated] == nil {
      sessions[encapsulated] = try CallSession(encapsulated, keyID: submit.keyID, pair, of: skill)
    }
    var chain = PieceChain(key: sessions[encapsulated]!.key, id: submit.id)
    var first = try chain.open(sealed.data.dropFirst(encapsulated.count), isLast: sealed.last)
    return try first.takeHead()
  }
}
