import AgentBase
import Base
import CallCrypto
import ChannelMessages
import Credentials

/// What decides whether a worker runs a call, in all queues of its skill: its keys, its memory of calls, and its rules for
/// callers. On the agent's loop.
final class CallAdmission {
  let keyring: QueueKeyring
  /// Only a worker with a credential has one: a plain API key has never required clocks that agree.
  var replays: ReplayGuard?
  private var release: WorkerRelease
  private let hub: HubServices
  private let queue: QueueName
  private var requiresVerified: Bool
  private var now: Instant { hub.now.monotonic }

  init(_ queue: QueueName, _ options: ServeOptions, in hub: HubServices) throws(AgentError) {
    keyring = try QueueKeyring(
      queue, hub.context.settings, hub.context.secrets, hub.context.trust.roots)
    replays = hub.context.settings.credential == nil ? nil : ReplayGuard()
    self.hub = hub
    self.queue = queue
    requiresVerified = options.requiresVerified(with: hub.context.secrets)
    release = WorkerRelease(
      options, requiresVerified: requiresVerified,
      hasCredential: hub.context.settings.credential != nil)
  }

  /// Takes a renewed credential. Returns false if it is the one in use.
  func adopt(_ renewed: AgentCredential, _ options: ServeOptions) -> Bool {
    guard keyring.adopt(renewed) else { return false }
    requiresVerified = options.requiresVerified(with: hub.context.secrets)
    release = WorkerRelease(options, requiresVerified: requiresVerified, hasCredential: true)
    return true
  }

  /// The release as the worker states it to its queues.
  var statedRelease: UInt64 { keyring.hash(ofRelease: release.digest(with: hub.callerRules)) }

  /// Returns why a call goes back unopened: a newer policy than the worker's has admitted it.
  func missingPolicy(for grant: borrowing QueueResponse) -> String? {
    let policies: PolicyKeeper = hub.context.policies
    guard grant.policySerial > policies.serial, policies.tenant == queue.tenant else { return nil }
    policies.noteRelaySerial(grant.policySerial)
    return "the worker waits for the policy with the serial \(grant.policySerial)"
  }

  /// Returns why a call goes back uncounted, as another worker or a later policy may admit it.
  func objection(to request: RequestOpener.Request) -> String? {
    guard request.head.address == 0 || request.head.address == hub.address.number else {
      return "the call is addressed to another worker"
    }
    switch request.access {
    case .awaitsPolicy(let reason): return reason
    // A worker that can verify no policy, and requires no verified caller, has only the relay's word for the caller's tenant.
    case .closed where requiresVerified || hub.context.policies.tenant != nil:
      return
        "the tenant \(request.caller.tenant) is not among this worker's callers, nor in a policy that it can verify"
    case .closed, .admitted, .refused: return nil
    }
  }

  /// The answer to a call that no handler gets.
  func ownAnswer(to request: RequestOpener.Request) -> Piece? {
    let caller = request.caller
    if let refusal = refusal(of: request) {
      hub.log.warn(
        .refusedCall, "a call of \(queue) is refused: \(refusal.debugDescription)", at: now)
      return Piece(failure: refusal, code: "unverified_caller")
    }
    if request.head.depth > AgentLimits.callDepth {
      let text: String =
        "\(AgentLimits.callDepth) handlers have called one another before this call, probably in a circle"
      hub.log.warn(.refusedCall, "a call of \(queue) is refused: \(text)", at: now)
      return Piece(failure: HandlerError(text, type: "TooDeep"))
    }
    guard request.head.wantsSecret else { return nil }
    hub.context.warn(
      "the secret of \(queue) is handed to the worker with the fingerprint \(caller.fingerprint)")
    return Piece(form: Payload.Kind.bytes.rawValue, data: keyring.secretToHandOver, isLast: true)
  }

  private func refusal(of request: RequestOpener.Request) -> String? {
    let caller = request.caller
    let hasCredential = hub.context.settings.current != nil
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
    guard case .refused(let rule) = request.access else { return nil }
    guard let doubt = request.doubt, doubt != rule else { return rule }
    return "\(rule), and the name \(caller.name) is not verified: \(doubt)"
  }
}

extension ServeOptions {
  fileprivate func requiresVerified(with secrets: SkillSecrets) -> Bool {
    requiresVerified || secrets.requiresVerifiedCallers && !allowsUnverified
  }
}
