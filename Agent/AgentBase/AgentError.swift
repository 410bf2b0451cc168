package import Base

/// Why a call of an agent failed. `description` begins with the words of its kind.
public struct AgentError: Error, Sendable, Equatable, CustomStringConvertible,
  CustomDebugStringConvertible
{
  public enum Kind: String, Sendable {
    case mls = "MLS engine error"
    case transport = "transport error"
    case channelName = "invalid channel name"
    case auth = "auth error"
    case runtime = "runtime error"
  }
  public var kind: Kind
  /// A row of the error catalogue, docs/reference/errors.md.
  public var code: String
  public var text: String
  /// The advice for the user; empty when only waiting helps.
  public var remedy: String
  /// Which case of the code this is, where the library must tell.
  package var reason: FaultReason?
  /// The agent has never connected, and each of its addresses has an `AddressMistake`.
  package var isMisconfigured = false
  /// The reason for bindings; empty if there is none.
  package var reasonName: String { reason?.rawValue ?? "" }
  /// With `call_failed`: what the handler has thrown. With `invalid_request`: why the worker has refused.
  public var handlerError: HandlerError?
  /// The id of the call that has failed, for `posthouse queue call ID`; nil: the error concerns no call.
  public var callID: String?
  /// With `overloaded`: the time after which the skill is likely to accept the call.
  public var retryAfter: Duration?

  public init(_ kind: Kind, _ code: String, _ text: String, remedy: String = "") {
    self.kind = kind
    self.code = code
    self.text = text
    self.remedy = remedy
  }

  public var description: String {
    "\(kind.rawValue): \(text)" + (remedy.isEmpty ? "" : " (\(remedy))")
  }

  /// `description` and the call's id. Swift prints this for an error that nothing catches.
  public var debugDescription: String { description + (callID.map { " (call id: \($0))" } ?? "") }

  /// Returns this error as one of the call with this id.
  package func ofCall(_ id: String?) -> AgentError {
    var error = self
    error.callID = callID ?? id
    return error
  }

  package init(_ fault: Fault) {
    self.init(
      .runtime, fault.code.rawValue, fault.description, remedy: AgentError.remedy(fault.code))
    reason = fault.reason
  }

  /// Returns this error with a reason.
  package func because(_ reason: FaultReason?) -> AgentError {
    var error = self
    error.reason = reason
    return error
  }

  /// The remedy for the program's author. The catalogue's own advice is for operators.
  package static func remedy(_ code: FaultCode) -> String {
    let check = "check the credential (POSTHOUSE_CREDENTIAL_FILE) or api_key (POSTHOUSE_API_KEY)"
    return switch code {
    case .unauthorized: "\(check), or ask the tenant's owner for a new key"
    case .keyRevoked: "ask the tenant's owner for a new credential or key, or \(check)"
    case .forbidden, .revoked:
      "\(check): it needs the scope, and its tenant must own the channel or skill, or have been given access; "
        + "ask the tenant's owner for that access, or for a new key"
    case .tenantSuspended: "ask the relay's operator to resume the tenant"
    case .rateLimited: "make fewer calls at once, or give the agents API keys of their own"
    case .unreachable: "check that the relay runs and that this machine reaches it"
    case .damaged:
      "restore the damaged files from a backup, or ask the relay's operator if they are its"
    case .diskFull: "free space on the disk that the message names; the agent goes on by itself"
    case .tooLarge: "send it in parts"
    case .producerStale: "send the message again"
    case .unavailable, .draining, .internal, .conflict, .badRequest, .notFound: ""
    default: code.advice
    }
  }

  /// The remedy for `forbidden` on a skill's stream. The relay does not tell a stranger whether the skill exists.
  package static let skillAccessRemedy =
    "check the skill's name: only its own tenant may serve it, and other tenants may call it if its tenant's policy admits "
    + "them (posthouse policy explain shows why not); if this agent's rights are restricted, they must cover the skill"

  /// Whether the same request may succeed in a moment, without anybody's help.
  package var isRetriable: Bool {
    guard let fault = FaultCode(rawValue: code) else { return kind == .transport }
    return fault.isRetriable && fault != .quotaExceeded && fault != .welcomesFull
  }

  /// Whether something answers at the address that is no relay, or one that this agent does not trust.
  package var isWrongAddress: Bool {
    isMisconfigured || [.httpPort, .wrongService, .notTls].contains(reason)
      || reason?.concernsCertificate == true
  }

  // MARK: calls

  package static let closed = AgentError(.runtime, "closed", "the channel was closed here")
  package static let tooLarge = AgentError(
    .runtime, "too_large", "a message has at most \(Limits.messageBytes) bytes, encrypted",
    remedy: "send it in parts")
  package static let cancelled = AgentError(.runtime, "cancelled", "the call was given up")
  package static func timeout(_ what: String) -> AgentError {
    AgentError(.transport, "timeout", "\(what) did not end in time")
  }
  package static func keyChanged(_ agent: String, from pinned: String, to found: String)
    -> AgentError
  {
    AgentError(
      .auth, "key_changed", "the key of \(agent) has the fingerprint \(found), not \(pinned)",
      remedy: "ask that agent's owner for its fingerprint, by another way than this relay")
  }
  package static let sealing = AgentError(.mls, "mls", "the call cannot be encrypted")
  package static let agentClosed = AgentError(.runtime, "closed", "the agent was closed here")
  package static let parentLost = AgentError(
    .runtime, "cancelled", "the call was cancelled together with the handler that has made it",
    remedy: "give the call an idempotency key if it should outlive its handler")
}

package func withStore<T>(_ work: () throws(Fault) -> T) throws(AgentError) -> T {
  do throws(Fault) {
    return try work()
  } catch {
    throw AgentError(error)
  }
}
