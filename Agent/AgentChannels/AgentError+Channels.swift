package import AgentBase
import Base
package import MLS

extension AgentError {
  package init(_ error: MLSError) {
    let code =
      switch error {
      case .notMember: "not_member"
      case .tooLarge: "too_large"
      default: "mls"
      }
    self.init(.mls, code, "\(error)")
  }

  package static func unconfirmed(_ name: String) -> AgentError {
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
  package static func notAdmin(_ name: String, _ deed: String) -> AgentError {
    AgentError(
      .auth, "not_admin", "only an admin may \(deed) \(name), and this agent is a member",
      remedy: "ask an admin to do it, or to make this agent one")
  }
  package static func noMember(_ label: String, _ name: String) -> AgentError {
    AgentError(.runtime, "not_found", "\(name) has no member \(label)")
  }
  static func noRoster(_ name: String) -> AgentError {
    AgentError(
      .runtime, "conflict", "this agent does not know the roles in \(name): an older SDK added it",
      remedy: "upgrade the channel's creator, and wait for its next change of keys")
  }
  package static func unverified(_ name: String, _ cause: String) -> AgentError {
    AgentError(
      .auth, "unverified_member", "the members of \(name) must be verified, and \(cause)",
      remedy: "use a verified invitation, or give the agent's fingerprint")
  }
  static func cannotVerify(_ name: String) -> AgentError {
    AgentError(
      .auth, "unverified_member", "only a verified admin of \(name) can verify others",
      remedy: "have a verified admin verify this agent, then verify each verified member here")
  }
  package static func unverifiedWelcome(_ name: String, _ cause: String) -> AgentError {
    AgentError(
      .auth, "unverified_welcome", "the Welcome to \(name) was refused: \(cause)",
      remedy:
        "join with a verified invitation, or trust the fingerprint of the admin that adds this agent"
    )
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
  package static func taken(_ name: String, by creator: String) -> AgentError {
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

  package init(_ ending: LogEvent.Ending, _ name: String, _ directory: String) {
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
package func withMLS<T>(_ work: () throws(MLSError) -> T) throws(AgentError) -> T {
  do throws(MLSError) {
    return try work()
  } catch {
    throw AgentError(error)
  }
}
