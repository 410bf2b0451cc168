package import AgentBase
package import Base
import BaseCrypto
package import ChannelMessages
import Codec
package import Credentials
import Json
package import MLSCrypto
import SkillRecords

private let label = "posthouse skill record"

/// A worker's record before it is signed. The queue's identity is known only once the relay has answered.
package struct RecordDraft {
  private let record: SkillRecord
  private let schemas: SkillSchemas
  private let isListed: Bool

  /// - Throws: `too_large` or `bad_request` for a record that the relay would refuse.
  package init(_ queue: QueueName, _ options: ServeOptions) throws(AgentError) {
    func bytes(_ schema: String?) -> [UInt8] {
      Array(String((schema ?? "").unicodeScalars.drop { $0 == "\u{feff}" }).utf8)
    }
    isListed = options.isListed
    schemas = SkillSchemas(input: bytes(options.inputSchema), output: bytes(options.outputSchema))
    record = SkillRecord(
      name: queue.description, description: options.description, tags: options.tags,
      version: options.version, examples: options.examples,
      inputDigest: SkillSchemas.digest(of: schemas.input),
      outputDigest: SkillSchemas.digest(of: schemas.output))
    guard isListed else { return }
    do throws(Fault) {
      try record.check()
      try schemas.check(against: record)
      try schemas.checkSyntax()
    } catch {
      throw AgentError(.runtime, error.code.rawValue, "\(queue) cannot be listed: \(error)")
    }
  }

  /// Ed25519 is deterministic, so replicas with equal options and one credential get equal listings.
  package func listing(signedBy identity: SignatureKey, _ credential: AgentCredential?)
    throws(CryptoFault)
    -> SkillListing
  {
    guard isListed else { return SkillListing(unlisted: true) }
    var signed = SignedSkillRecord(record: record.encoded(), identity: identity.publicKey)
    signed.signature = try identity.sign(label, signed.record)
    signed.proof = credential?.prove(signed.statement) ?? []
    return SkillListing(signed: signed, schemas: schemas)
  }
}

extension SignedSkillRecord {
  fileprivate var statement: Statement { Statement(.skillRecord, [record, identity]) }

  /// Checks the name, the limits, the signature and the proof. The identity and the certificate's root may be anybody's.
  package func open(as skill: SkillAddress) throws(AgentError) -> (
    record: SkillRecord, certificate: AgentCertificate?
  ) {
    guard let decoded = try? decodeRecord(of: skill.queue) else {
      throw .refusedRecord(of: skill, "it is malformed, or names another skill")
    }
    guard SignedContent(record, label, signature, by: identity).isValid(CipherSuite.calls) else {
      throw .refusedRecord(of: skill, "its signature is invalid")
    }
    if proof.isEmpty { return (decoded, nil) }
    guard let certificate = try? AgentCertificate(proof: proof, of: statement),
      certificate.tenant == skill.queue.tenant, certificate.mayServe(skill.queue.skill)
    else { throw .refusedRecord(of: skill, "its proof is not that of a credential for the skill") }
    return (decoded, certificate)
  }
}

extension SkillSchemas {
  /// Throws unless each schema is absent, a JSON object or a boolean.
  func checkSyntax() throws(Fault) {
    for (name, schema) in [("input", input), ("output", output)] where !schema.isEmpty {
      let value: JsonValue
      do {
        value = try JsonReader.read(schema, within: LookupLimits.schema)
      } catch {
        throw Fault(.badRequest, "the skill's \(name) schema is not JSON: \(error)")
      }
      switch value {
      case .object, .bool: continue
      default: throw Fault(.badRequest, "the skill's \(name) schema is not a JSON object")
      }
    }
  }
}

extension AgentError {
  /// `reason` must not quote the record, as a model may read the error.
  static func refusedRecord(of skill: SkillAddress, _ reason: String) -> AgentError {
    AgentError(.auth, "unverified_skill", "the record of \(skill) is refused: \(reason)")
  }
}
