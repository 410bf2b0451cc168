package import AgentBase

extension AgentError {
  package static func distrusted(_ agent: String, _ reason: String) -> AgentError {
    AgentError(
      .auth, "unverified_member", "\(agent) is refused: \(reason)",
      remedy: "give that agent a new credential and directory, or trust the fingerprint again")
  }
}

extension Membership {
  /// The error of a change that needs `canVerify`.
  func cannotVerify(_ channel: String) -> AgentError {
    guard own.isVerifiedAdmin, let member = distrustedMembers.first else {
      return .cannotVerify(channel)
    }
    return AgentError(
      .auth, "unverified_member", "\(channel) has the distrusted member \(member.label)",
      remedy: "remove that member first")
  }
}
