import AgentBase
import Base
import CallCrypto
import CallVectors
import ChannelMessages
import Credentials

/// A skill whose secrets the fuzzer has, so that it can seal and sign any content.
struct SampleSkill {
  let address: SkillAddress = valid(try? SkillAddress(checking: "acme/mail-a"))
  let credential: AgentCredential = valid(try? AgentCredential(parsing: CertificateTarget.sample))
  /// The worker, which is also the caller.
  let agent: VectorAgent
  let keyring: QueueKeyring
  let config: QueueConfig
  /// Unix seconds.
  let now: Int64

  init() {
    var settings = CallSettings(identity: "shop", workerName: "shop")
    settings.credential = credential
    agent = VectorAgent(settings)
    now = credential.certificate.issuedUnix
    let keyring = valid(
      try? QueueKeyring(address.queue, settings, agent.secrets, agent.trust.roots))
    config = QueueConfig(identity: keyring.identity, keys: [valid(try? keyring.makeKey(at: now))])
    _ = keyring.receive(config)
    self.keyring = keyring
  }

  /// Returns a keyring like `keyring` that an input may change.
  func makeKeyring() -> QueueKeyring {
    let made: QueueKeyring = valid(
      try? QueueKeyring(address.queue, agent.settings, agent.secrets, agent.trust.roots))
    _ = made.receive(config)
    return made
  }
}

/// Unwraps the result of a step that no input can make fail.
func valid<Value>(_ value: Value?, file: StaticString = #fileID, line: UInt = #line) -> Value {
  guard let value else {
    invariantFailure("the fuzzer's own step has failed", file: file, line: line)
  }
  return value
}
