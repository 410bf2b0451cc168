internal import Base
internal import MLS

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
  /// What to do; empty when nothing helps but waiting.
  public var remedy: String
  /// Which case of the code this is, where the library must tell.
  var reason: FaultReason?
  /// The agent has never connected, and each of its addresses has an `AddressMistake`.
  var isMisconfigured = false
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

  init(_ error: MLSError) {
    let code =
      switch error {
      case .notMember: "not_member"
      case .tooLarge: "too_large"
      default: "mls"
      }
    self.init(.mls, code, "\(error)")
  }

  init(_ fault: Fault) {
    self.init(
      .runtime, fault.code.rawValue, fault.description, remedy: AgentError.remedy(fault.code))
    reason = fault.reason
  }

  /// Returns this error with a reason.
  func because(_ reason: FaultReason?) -> AgentError {
    var error = self
    error.reason = reason
    return error
  }

  /// The remedy for the program's author. The catalogue's own advice is for operators.
  static func remedy(_ code: FaultCode) -> String {
    let check = "check the api_key or POSTHOUSE_API_KEY"
    return switch code {
    case .unauthorized, .keyRevoked: "\(check), or ask the tenant's owner for a new key"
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
  static let skillAccessRemedy =
    "check the skill's name: only its own tenant may serve it, and other tenants must be in its `callers` "
    + "or its export to call it; if this agent's rights are restricted, they must cover the skill"

  /// Whether the same request may succeed in a moment, without anybody's help.
  var isRetriable: Bool {
    guard let fault = FaultCode(rawValue: code) else { return kind == .transport }
    return fault.isRetriable && fault != .quotaExceeded && fault != .welcomesFull
  }

  /// Whether something answers at the address that is no relay, or one that this agent does not trust.
  var isWrongAddress: Bool {
    isMisconfigured || [.httpPort, .wrongService, .notTls].contains(reason)
      || reason?.concernsCertificate == true
  }

  // MARK: calls

  static let closed = AgentError(.runtime, "closed", "the channel was closed here")
  static let tooLarge = AgentError(
    .runtime, "too_large", "a message has at most \(Limits.messageBytes) bytes, encrypted",
    remedy: "send it in parts")
  static let cancelled = AgentError(.runtime, "cancelled", "the call was given up")
  static func timeout(_ what: String) -> AgentError {
    AgentError(.transport, "timeout", "\(what) did not end in time")
  }
  static func unconfirmed(_ name: String) -> AgentError {
    AgentError(
      .runtime, "unconfirmed",
      "the relay's log of \(name) has a gap where the message would be: the others may or may not read it",
      remedy: "send it again if a duplicate does no harm")
  }
  /// `failure`: why the commit that blocks the epoch could not be declared void.
  static func commitBlocked(
    _ name: String, epoch: UInt64, at sequence: UInt64, _ failure: AgentError?
  ) -> AgentError {
    AgentError(
      .mls, "commit_blocked",
      "members and keys of \(name) cannot change: epoch \(epoch) is taken by a commit that this agent cannot apply"
        + (sequence > 0 ? ", at sequence \(sequence)" : "")
        + (failure.map { "; its repair failed: \($0.text)" } ?? ""),
      remedy:
        "have a key of the channel's tenant with the scope invites call RepairEpoch, or move to a new channel"
    )
  }

  // MARK: members

  /// `deed` stands before the channel's name: "remove members from".
  static func notAdmin(_ name: String, _ deed: String) -> AgentError {
    AgentError(
      .auth, "not_admin", "only an admin may \(deed) \(name), and this agent is a member",
      remedy: "ask an admin to do it, or to make this agent one")
  }
  static func noMember(_ label: String, _ name: String) -> AgentError {
    AgentError(.runtime, "not_found", "\(name) has no member \(label)")
  }
  static func noRoster(_ name: String) -> AgentError {
    AgentError(
      .runtime, "conflict", "this agent does not know the roles in \(name): an older SDK added it",
      remedy: "upgrade the channel's creator, and wait for its next change of keys")
  }
  static func unverified(_ name: String, _ cause: String) -> AgentError {
    AgentError(
      .auth, "unverified_member", "the members of \(name) must be verified, and \(cause)",
      remedy: "use a verified invitation, or give the agent's fingerprint")
  }
  static func cannotVerify(_ name: String) -> AgentError {
    AgentError(
      .auth, "unverified_member", "only a verified admin of \(name) can verify others",
      remedy: "have a verified admin verify this agent, then verify each verified member here")
  }
  static func unverifiedWelcome(_ name: String, _ cause: String) -> AgentError {
    AgentError(
      .auth, "unverified_welcome", "the Welcome to \(name) was refused: \(cause)",
      remedy:
        "join with a verified invitation, or trust the fingerprint of the admin that adds this agent"
    )
  }
  static func keyChanged(_ agent: String, from pinned: String, to found: String) -> AgentError {
    AgentError(
      .auth, "key_changed", "the key of \(agent) has the fingerprint \(found), not \(pinned)",
      remedy: "ask that agent's owner for its fingerprint, by another way than this relay")
  }
  static func tooManyInvitations(_ name: String) -> AgentError {
    AgentError(
      .runtime, "conflict", "\(name) has \(Roster.mostInvitations) verified invitations open",
      remedy: "give one invitation several uses, or a shorter life")
  }

  // MARK: lost messages

  static func messagesLost(_ text: String) -> AgentError {
    AgentError(
      .runtime, "messages_lost", text,
      remedy: "read on, and ask the senders to repeat what matters")
  }
  static func messagesLost(_ name: String, _ cause: LossCause) -> AgentError {
    switch cause {
    case .gap(let sequence):
      messagesLost(
        "messages of \(name) after sequence \(sequence) may be missing: the relay no longer had them when this agent "
          + "came to read (retention, a restore, or no archive)")
    case .rewind:
      messagesLost(
        "messages of \(name) may be missing: the relay's log was set back, and sequences start again at an earlier number"
      )
    case .restart:
      messagesLost(
        "messages of \(name) may be missing: the relay has restarted, and has no archive")
    case .unreadable(let sequence):
      messagesLost(
        "messages of \(name) from sequence \(sequence) on may be missing: this agent cannot derive their keys"
      )
    }
  }
  static func inboxDamaged(_ name: String, _ directory: String) -> AgentError {
    messagesLost("unread messages of \(name) are missing: their row in \(directory) is damaged")
  }

  // MARK: the end of a channel

  private static let rejoin = "join again with a new invitation"

  static func channelClosed(_ name: String, by member: String) -> AgentError {
    AgentError(
      .runtime, "channel_closed", "\(member) closed \(name) for everybody",
      remedy: "go on in a channel of another name")
  }
  static func notMember(_ name: String) -> AgentError {
    AgentError(
      .mls, "not_member", "another member removed this agent from \(name)", remedy: rejoin)
  }
  static func taken(_ name: String, by creator: String) -> AgentError {
    AgentError(
      .runtime, "channel_taken", "\(name) exists: the agent \(creator) created it",
      remedy:
        "join it with an invitation from a member; create it with replace only to cut its members off"
    )
  }
  static func cloned(_ name: String, _ directory: String) -> AgentError {
    AgentError(
      .mls, "agent_cloned",
      "this agent runs twice: another process sends in \(name) with a copy of \(directory)",
      remedy: "give each process its own name and an empty directory, or stop one and restart this")
  }

  init(_ ending: LogEvent.Ending, _ name: String, _ directory: String) {
    switch ending {
    case .removed: self = .notMember(name)
    case .cloned: self = .cloned(name, directory)
    case .taken(let creator): self = .taken(name, by: creator)
    case .outdated:
      self.init(
        .mls, "state_outdated",
        "\(directory) is older than a change of keys in \(name): it is a backup, the agent runs twice on copies of it, or the "
          + "relay no longer has that change", remedy: AgentError.rejoin)
    case .rewound:
      self.init(
        .mls, "log_rewound",
        "the relay's log of \(name) was set back, and lacks a change of members or keys that this agent has applied",
        remedy: AgentError.rejoin + "; if no member is left, create the channel with replace")
    case .replaced:
      self.init(
        .mls, "group_replaced", "\(name) has a new group: its creator has started over",
        remedy: AgentError.rejoin)
    case .voided:
      self.init(
        .mls, "commit_void",
        "the last change of members or keys in \(name) was declared void, as others could not apply it; this agent did",
        remedy: AgentError.rejoin)
    }
  }
}

/// Runs MLS work; its faults become this room's.
func withMLS<T>(_ work: () throws(MLSError) -> T) throws(AgentError) -> T {
  do throws(MLSError) {
    return try work()
  } catch {
    throw AgentError(error)
  }
}

func withStore<T>(_ work: () throws(Fault) -> T) throws(AgentError) -> T {
  do throws(Fault) {
    return try work()
  } catch {
    throw AgentError(error)
  }
}
