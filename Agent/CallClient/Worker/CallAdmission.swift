import AgentBase
import Base
import CallCrypto
import ChannelMessages
import Credentials

/// What decides whether a worker runs a call, in all queues of its skill: its keys, its memory of calls, and its rules for
/// callers. On the agent's loop.
final class CallAdmission {
  var keyring: QueueKeyring
  /// Only a worker with a credential has one: a plain API key has never required clocks that agree.
  var replays: ReplayGuard?
  private let release: WorkerRelease
  private let hub: HubServices
  private let queue: QueueName
  private let requiresVerified: Bool
  private var now: Instant { hub.now.monotonic }

  init(_ queue: QueueName, _ options: ServeOptions, in hub: HubServices) throws(AgentError) {
    keyring = try QueueKeyring(
      queue, hub.context.settings, hub.context.secrets, hub.context.trust.roots)
    replays = hub.context.settings.credential == nil ? nil : ReplayGuard()
    self.hub = hub
    self.queue = queue
    requiresVerified =
      options.requiresVerified
      || hub.context.secrets.requiresVerifiedCallers && !options.allowsUnverified
    release = WorkerRelease(
      options, requiresVerified: requiresVerified,
      hasCredential: hub.context.settings.credential != nil)
  }

  /// The release as the worker states it to its queues.
  var statedRelease: UInt64 { keyring.hash(ofRelease: release.digest(with: hub.callerRules)) }

  /// The answer to a call that no handler gets.
  func ownAnswer(to request: RequestOpener.Request) -> Piece? {
    let caller = request.caller
    if let refusal = refusal(of: request) {
      hub.log.warn(
        .refusedCall, "a call of \(queue) is refused: \(refusal.debugDescription)", at: now)
      return Piece(failure: refusal, code: "unverified_caller")
    }
    guard request.head.wantsSecret else { return nil }
    hub.context.warn(
      "the secret of \(queue) is handed to the worker with the fingerprint \(caller.fingerprint)")
    return Piece(form: Payload.Kind.bytes.rawValue, data: keyring.secretToHandOver, isLast: true)
  }

  private func refusal(of request: RequestOpener.Request) -> String? {
    let caller = request.caller
    let hasCredential = hub.context.settings.credential != nil
    if request.head.wantsSecret {
      // Only a replica gets the secret: an agent that is trusted as a caller may have any name.
      let isReplica =
        caller.isVerified && request.head.proof.isEmpty && caller.tenant == queue.tenant
        && AgentName(caller.name) == AgentName(hub.context.settings.identity)
      return isReplica && !hasCredential
        ? nil : "the worker does not trust the key of \(caller.name) as another worker of the skill"
    }
    if let doubt = request.doubt, requiresVerified {
      return "the worker does not trust the key of \(caller.name): \(doubt)"
    }
    return nil
  }
}
