package import AgentBase
package import Base
package import ChannelMessages
import Credentials
package import MLSCrypto

/// A caller's session to one skill. The queue's key is checked when it or the agent's trust changes, not for each call.
///
/// The main queue and the lanes share the session. So once a newer key is in use, a lane that still shows the older one fails the
/// same check as a relay that rolls a key back.
package struct SessionSource {
  /// What is known of the key that one queue shows.
  package struct Check {
    /// Why the key cannot be used, if another may soon replace it.
    package fileprivate(set) var obstacle: AgentError?
    /// Since when no key has been usable.
    fileprivate var blockedAt: Instant?

    package init() {}

    /// The key or the agent's trust has changed.
    package mutating func restart() { obstacle = nil }
  }

  /// Random nonces are safe for 2^32 pieces under one key.
  private static let callsOfSession = 1 << 16
  private let named: SkillAddress
  private let settings: CallSettings
  private let trust: SkillTrust
  private let signer: SignatureKey
  private var current: (session: CallSession, endorsement: Endorsement?, calls: Int)?

  package init(
    to skill: SkillAddress, _ settings: CallSettings, _ trust: SkillTrust, _ signer: SignatureKey
  ) {
    named = skill
    self.settings = settings
    self.trust = trust
    self.signer = signer
  }

  package mutating func forget() { current = nil }

  /// Returns the session for one further call; nil: the queue has to show another key.
  /// No fault of a lane's key is thrown: the lane's copy may be stale, and the main queue decides.
  package mutating func session(
    to config: QueueConfig, of skill: SkillAddress, isLane: Bool, _ check: inout Check, at now: Now
  ) throws(AgentError) -> CallSession? {
    if let error = settings.current?.expiry(at: now.wallSeconds) { throw error }
    guard let key = config.keys.last else { return nil }
    if current?.calls ?? 0 >= Self.callsOfSession
      || current?.endorsement?.hasExpired(at: now.wallSeconds) == true
    {
      current = nil
    }
    if current?.session.keyID != key.id, check.obstacle == nil {
      do throws(AgentError) {
        try open(to: key, identity: config.identity, of: skill, at: now.wallSeconds)
      } catch {
        guard isLane || error.code == "unverified_skill" || error.kind == .transport else {
          throw error
        }
        check.obstacle = error
        check.blockedAt = check.blockedAt ?? now.monotonic
      }
    }
    guard let obstacle = check.obstacle else {
      check.blockedAt = nil
      current?.calls += 1
      return current?.session
    }
    if !isLane, obstacle.kind == .auth, let blockedAt = check.blockedAt,
      now.monotonic - blockedAt >= AgentLimits.endorsementWait
    {
      throw obstacle
    }
    return nil
  }

  private mutating func open(
    to key: QueueKey, identity: [UInt8], of skill: SkillAddress, at now: Int64
  ) throws(AgentError) {
    let endorsement = try trust.check(
      key, identity: identity, of: skill, named: named, at: now)
    do {
      let session = try CallSession(
        to: key, of: skill.queue, by: settings.identity, signer)
      if let credential = settings.credential {
        try session.certify(by: credential, agreementKey: endorsement?.agreementKey)
      }
      current = (session, endorsement, 0)
    } catch {
      throw .sealing
    }
  }
}
