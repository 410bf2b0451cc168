package import AgentBase
package import AgentSetup
package import Credentials
internal import Json
package import RelayAccess
package import SkillLookup

extension Answer {
  /// The public facts of a credential, and its line as the data.
  package init(_ credential: AgentCredential) {
    let certificate = credential.certificate
    let terms = credential.terms
    self.init(
      [
        "tenant": .string(certificate.tenant), "agent": .string(terms.agent),
        "identity": .string(certificate.agent.name ?? ""),
        "skills": .array(terms.skills.map { .string($0) }),
        "fingerprint": .string(certificate.fingerprint),
        "root_fingerprint": .string(certificate.rootFingerprint),
        "generation": .count(certificate.generation),
        "expires": .count(certificate.expiresUnix), "url": .string(terms.url ?? ""),
        "signs_in": .bool(terms.apiKey != nil || terms.tokenFile != nil),
        "watched_file": .string(credential.file ?? ""),
      ], data: Array(credential.text.utf8))
  }

  /// Runs the method `credential`.
  package static func credential(_ fields: CallFields) throws(AgentError) -> Answer {
    guard let credential = try AgentCredential.read(fields) else { throw .lacks("credential") }
    return Answer(credential)
  }

  /// Runs the method `skill_secret`.
  package static func skillSecret(_ fields: CallFields) throws(AgentError) -> Answer {
    Answer(data: Array(try SecretFile.skillSecret.read(fields.required("skill_secret_file")).utf8))
  }

  package init(agent: Int64, peerID: String, directory: String, fingerprint: String) {
    self.init([
      "agent": .integer(agent), "peer_id": .string(peerID), "directory": .string(directory),
      "fingerprint": .string(fingerprint),
    ])
  }

  package init(located settings: AgentSettings) {
    self.init(["relay": .string(settings.relay), "registry": .string(settings.registry)])
  }

  package init(_ state: ConnectionState) {
    self.init([
      "state": .string(state.status.rawValue), "address": .string(state.address),
      "error": .string(state.error?.description ?? ""), "code": .string(state.error?.code ?? ""),
      "kind": .string(state.error?.kind.rawValue ?? ""),
      "carrier": .string(state.carrier?.rawValue ?? ""),
    ])
  }

  package init(found agents: [FoundAgent]) { self.init(["agents": .array(agents.map { $0.json })]) }
}

extension FoundAgent {
  fileprivate var json: JsonValue {
    let skills = skills.map { skill in
      JsonValue.fields([
        "id": .string(skill.id), "description": .string(skill.description),
        "tags": .object(skill.tags.sorted { $0.key < $1.key }.map { ($0.key, .string($0.value)) }),
      ])
    }
    return .fields([
      "peer_id": .string(peerID), "name": .string(name), "description": .string(description),
      "skills": .array(skills), "relay": .string(relay), "contact": .string(contact),
    ])
  }
}
