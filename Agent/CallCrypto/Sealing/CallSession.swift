import Base
package import BaseCrypto
package import ChannelMessages
package import Credentials
package import MLSCrypto

private let suite = CipherSuite.calls

/// One HPKE context of a caller to a queue's key. It seals many calls, so that none of them costs public-key work.
package final class CallSession {
  private static let label = "posthouse call"
  private static let agreementLabel = "posthouse call authentication"
  static let encapsulatedBytes = suite.publicKeyBytes
  package let keyID: UInt64
  package let encapsulated: [UInt8]
  package let key: Secret
  /// The fields of a head that all calls of the session share. At a worker: empty until `admit`.
  package private(set) var head = CallHead()
  /// The key that authenticates requests; nil: the caller or the skill has no credential.
  package private(set) var authentication: Secret?
  /// At a worker: the credential that has signed the session. Its root may be anybody's.
  package private(set) var certificate: AgentCertificate?
  private let queue: QueueName
  private let queueKey: [UInt8]

  // MARK: at a caller

  init(to queueKey: QueueKey, of queue: QueueName, by agent: String, _ signer: SignatureKey)
    throws(CryptoFault)
  {
    let (encapsulated, secret) = try suite.exportSecret(to: queueKey.publicKey, label: Self.label)
    keyID = queueKey.id
    self.encapsulated = encapsulated
    self.queue = queue
    self.queueKey = queueKey.publicKey
    key = secret.part(0..<suite.keyBytes)
    head = CallHead(agent: agent, publicKey: signer.publicKey)
    head.signature = try signer.sign(Self.label, signed(by: agent))
  }

  /// Has the caller's credential sign the session. `agreementKey`: from the endorsement of the queue's key.
  func certify(by credential: AgentCredential, agreementKey: [UInt8]?) throws(CryptoFault) {
    if let agreementKey {
      let (encapsulated, secret) = try suite.exportSecret(
        to: agreementKey, label: Self.agreementLabel)
      head.agreement = encapsulated
      authentication = secret
    }
    head.proof = credential.prove(statement(of: head))
  }

  // MARK: at a worker

  init(_ encapsulated: [UInt8], keyID: UInt64, _ pair: KeyPair, of queue: QueueName)
    throws(CryptoFault)
  {
    self.keyID = keyID
    self.encapsulated = encapsulated
    self.queue = queue
    queueKey = pair.publicKey
    key = try suite.importSecret(encapsulated, with: pair, label: Self.label).part(
      0..<suite.keyBytes)
  }

  func hasAdmitted(_ claimed: CallHead) -> Bool {
    !head.publicKey.isEmpty && head.publicKey == claimed.publicKey
      && head.agent.utf8.elementsEqual(claimed.agent.utf8) && head.proof == claimed.proof
      && head.agreement == claimed.agreement
  }

  /// Checks that the caller in `claimed` has made this session. `agreement`: the skill's long-term key.
  package func admit(_ claimed: CallHead, agreement: KeyPair) throws(CryptoFault) {
    let signature = SignedContent(
      signed(by: claimed.agent), Self.label, claimed.signature, by: claimed.publicKey)
    guard !claimed.agent.utf8.contains(0), signature.isValid(suite) else { throw .notAuthentic }
    let signer = try? AgentCertificate(proof: claimed.proof, of: statement(of: claimed))
    guard claimed.proof.isEmpty || signer?.agent.matches(claimed.agent) == true else {
      throw .notAuthentic
    }
    authentication =
      claimed.agreement.isEmpty
      ? nil : try suite.importSecret(claimed.agreement, with: agreement, label: Self.agreementLabel)
    certificate = signer
    head = CallHead(
      agent: claimed.agent, publicKey: claimed.publicKey, proof: claimed.proof,
      agreement: claimed.agreement)
  }

  // MARK: what is signed

  private func signed(by agent: String) -> [UInt8] {
    suite.hash(encapsulated) + suite.hash(queueKey) + Array("\(queue) \(agent)".utf8)
  }

  private func statement(of head: CallHead) -> Statement {
    Statement(.callSession, [signed(by: head.agent), head.publicKey, head.agreement])
  }
}
