package import Base
package import ChannelMessages
import Codec
import CredentialMessages
package import Credentials

/// A credential's word that a queue key and an identity are those of a skill that the credential may serve.
package struct Endorsement {
  /// Its root may be anybody's.
  package let certificate: AgentCertificate
  /// Never after the certificate's expiry.
  package let expiresUnix: Int64
  /// The generation of the secret that wraps the key. The certificate bounds it.
  package let generation: UInt32
  let agreementKey: [UInt8]
  /// The queue's identity, which the proof covers.
  let identity: [UInt8]

  /// Returns nil if the key has no endorsement, or an invalid one.
  init?(of key: QueueKey, identity: [UInt8], in queue: QueueName) {
    guard let message = try? EncodedEndorsement(decoding: key.endorsement),
      let certificate = try? AgentCertificate(
        proof: message.proof, of: Self.statement(message, key, identity, queue)),
      certificate.tenant == queue.tenant, certificate.mayServe(queue.skill)
    else { return nil }
    if message.generation != 0 {
      guard message.generation <= certificate.highestGeneration,
        certificate.hasSigned(
          Self.statement(generation: message.generation, key, queue),
          signature: message.generationSignature)
      else { return nil }
    }
    generation = max(message.generation, certificate.generation(of: queue.skill))
    self.certificate = certificate
    expiresUnix = min(message.expiresUnix, certificate.expiresUnix)
    agreementKey = message.agreementKey
    self.identity = identity
  }

  /// Returns the bytes for `QueueKey.endorsement`.
  package static func make(
    of key: QueueKey, identity: [UInt8], in queue: QueueName, agreementKey: [UInt8],
    expiresUnix: Int64, generation: UInt32 = 1, by credential: AgentCredential
  ) -> [UInt8] {
    var message = EncodedEndorsement(expiresUnix: expiresUnix, agreementKey: agreementKey)
    message.proof = credential.prove(statement(message, key, identity, queue))
    // Version 0.3.0 has to verify the proof, so the generation has a signature of its own. Removing that only lowers it.
    if generation > credential.certificate.generation(of: queue.skill) {
      message.generation = generation
      message.generationSignature = credential.sign(statement(generation: generation, key, queue))
    }
    return message.encoded()
  }

  package func hasExpired(at unixSeconds: Int64) -> Bool {
    unixSeconds > expiresUnix + CredentialLimits.clockSkewSeconds
  }

  private static func statement(generation: UInt32, _ key: QueueKey, _ queue: QueueName)
    -> Statement
  {
    Statement(.keyGeneration, [key.signed(for: queue), bigEndianBytes(UInt64(generation))])
  }

  private static func statement(
    _ message: EncodedEndorsement, _ key: QueueKey, _ identity: [UInt8], _ queue: QueueName
  ) -> Statement {
    let expiry = bigEndianBytes(UInt64(bitPattern: message.expiresUnix))
    return Statement(.queueKey, [key.signed(for: queue), identity, expiry, message.agreementKey])
  }
}
