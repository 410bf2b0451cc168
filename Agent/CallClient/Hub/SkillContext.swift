package import AgentBase
import Base
package import CallCrypto
import Credentials
package import MLSCrypto

import class Report.Lock

/// The things that an agent's calls and workers share: its identity, its secrets, whom it trusts, and its sessions.
package final class SkillContext: Sendable {
  let loop: any HostLoop
  package let settings: CallSettings
  let signer: SignatureKey
  package let secrets: SkillSecrets
  package let trust: SkillTrust
  package let policies: PolicyKeeper
  package let health = HealthBoard()
  let sessions: ClusterSessions
  private let identities = Lock<[String: SignatureKey]>([:])

  package init(
    _ settings: CallSettings, _ signer: SignatureKey, _ store: any HostStore,
    _ clusters: any ClusterDirectory, on loop: any HostLoop
  ) {
    self.loop = loop
    self.settings = settings
    self.signer = signer
    secrets = SkillSecrets(settings, store)
    trust = SkillTrust(settings, store)
    policies = PolicyKeeper(settings, trust.roots, clusters, on: loop)
    sessions = ClusterSessions(clusters, policies: policies, on: loop)
  }

  package func warn(_ text: String) { settings.warn(text) }

  /// Has all hubs and channels judge their certificates again, as the agent has a new credential.
  package func noteTrustChange() { loop.post { [policies] in policies.review() } }

  func noteServing(_ queue: QueueName, as identity: SignatureKey) {
    identities.withLock { $0[queue.description] = identity }
  }

  /// Returns the identity of a queue that this agent has served.
  package func identity(ofServed queue: String) -> SignatureKey? {
    identities.withLock { $0[queue] }
  }

  /// The replicas of one agent have one share of a queue's slots.
  var share: UInt64 { UInt64(shortening: CipherSuite.calls.hash(Array(settings.identity.utf8))) }

  /// The error of a worker whose secrets do not fit its queue.
  func wrongSecret(of queue: QueueName, _ why: String) -> AgentError {
    let own = Fingerprint.of(signer.publicKey)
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
