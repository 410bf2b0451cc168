package import AgentBase
package import Credentials
package import MLSCrypto

/// The part of an agent's settings that its calls depend on, checked and cleaned. `AgentSettings` explains the fields.
package struct CallSettings: Sendable {
  package var identity: String
  package var workerName: String
  /// The word that follows the library's version in a worker's label; empty: none.
  package var backend = ""
  /// The place of the agent's state, for messages.
  package var directory = ""
  /// All copies of these settings share it, and so see each renewal.
  package var current: CurrentCredential?
  package var credential: AgentCredential? {
    get { current?.value }
    set { current = newValue.map { CurrentCredential($0) } }
  }
  package var hasApiKey = false
  package var skillSecret: String?
  package var skillSecretOrigin = SkillSecretOrigin.configured
  package var trustedRoots: [String: String] = [:]
  package var distrusted: [String] = []
  package var keyUpdateInterval: Duration? = .seconds(86_400)
  package var replayWindow = Duration.seconds(7 * 86_400)
  package var log: (@Sendable (AgentEvent) -> Void)?
  /// Writes a warning past the program's log, which is missing or stalled.
  package var warnDirectly: @Sendable (String) -> Void = { _ in }

  package init(identity: String, workerName: String) {
    self.identity = identity
    self.workerName = workerName
  }

  package func warn(_ text: String) {
    guard let log else { return warnDirectly(text) }
    log(AgentEvent(level: .warning, text: text))
  }
}

/// Where `AgentSettings.skillSecret` comes from. Python and Node.js store a secret in a file beside the agent's directory.
package enum SkillSecretOrigin: String, Sendable {
  case configured, stored
  /// This process has just made it.
  case generated
}

extension CipherSuite {
  /// The algorithms of calls and of an agent's key.
  package static var calls: CipherSuite { .x25519Aes128Ed25519 }
}
