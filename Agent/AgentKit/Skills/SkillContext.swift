internal import AgentProcess
internal import AgentStore
internal import Base
internal import Calls
internal import FoundationEssentials
internal import MLSCrypto

/// What an agent's calls and workers share: its identity, its secrets and whom it trusts.
final class SkillContext: Sendable {
  let links: ClusterLinks
  var link: RelayLink { links.home }
  let settings: AgentSettings
  let signer: SignatureKey
  let secrets: SkillSecrets
  let trust: SkillTrust
  let claims = QueueClaims()
  let health = HealthBoard()
  let workerName: String

  init(
    _ links: ClusterLinks, _ settings: AgentSettings, _ signer: SignatureKey, _ store: AgentStore
  ) {
    self.links = links
    self.settings = settings
    self.signer = signer
    secrets = SkillSecrets(settings, store)
    trust = SkillTrust(settings, store)
    let process = ProcessInfo.processInfo
    workerName =
      settings.workerName ?? AgentVariables(process.environment)["WORKER_NAME"]
      ?? WorkerLabel.defaultName(
        agent: settings.identity, host: HostName.current, process: process.processIdentifier)
  }

  /// The replicas of one agent have one share of a queue's slots.
  var share: UInt64 { UInt64(shortening: ChannelEngine.suite.hash(Array(settings.identity.utf8))) }

  /// The error of a worker whose secrets do not fit its queue.
  func wrongSecret(of queue: QueueName, _ why: String) -> AgentError {
    let own = Member.fingerprint(of: signer.publicKey)
    let remedy =
      settings.credential == nil
      ? "give this worker the first worker's credential or skill secret, "
        + "or give it none and have a running worker trust the fingerprint \(own)"
      : "use a credential of the first worker's root, "
        + "or import its skill secret with `posthouse credential renew --import-secret-file`"
    return AgentError(
      .auth, "wrong_skill_secret", "\(queue) has another skill secret than this agent, and \(why)",
      remedy: "\(remedy); if the secret is lost, an operator runs `posthouse queue delete \(queue)`"
    )
  }
}

extension Now {
  /// The wall clock as certificates, queue keys and calls state it.
  var wallSeconds: Int64 { Int64(clamping: unixSeconds) }
}

/// A skill as its caller names it: `tenant/skill`, or `tenant/skill@cluster`.
struct SkillAddress: Hashable, CustomStringConvertible {
  let queue: QueueName
  var cluster: String?

  init(checking text: String) throws(AgentError) {
    let qualified = QualifiedName(text)
    queue = try QueueName(checking: qualified?.name ?? text)
    cluster = qualified?.cluster
  }

  /// The skill's tenant: `tenant`, or `tenant@cluster`.
  var tenant: String { Member.qualified(queue.tenant, at: cluster) }

  var description: String { queue.description + (cluster.map { "@" + $0 } ?? "") }
}

extension QueueName {
  init(checking text: String) throws(AgentError) {
    guard let name = QueueName(text) else {
      throw AgentError(.runtime, "bad_request", QueueName.fault(text).detail)
    }
    self = name
  }
}
