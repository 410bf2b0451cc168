public import Base

/// An operator's withdrawal of the right to call, such as `federation revoke`, in the form that queues enforce.
public struct Ban: Sendable, Equatable {
  public enum Cause: String, Sendable, CaseIterable {
    case suspended
    case deleted
    case revoked
    case unexported
  }

  public var cause: Cause
  /// A tenant, `tenant@cluster`, or `@cluster` for all tenants of a peer.
  public var tenant: String
  /// Empty: all agents.
  public var agent: ExactText
  /// `tenant/skill`; empty: all skills.
  public var skill: String
  /// The tenants of the peer, as `tenant@cluster`, that keep the right.
  public var exempt: [String]
  /// The time at which the right was given again; nil: the ban is in force. Calls from before that time stay cancelled, so it
  /// does not matter when a queue learns of the ban.
  public var liftedUnixMs: Int64?

  public init(
    _ cause: Cause, tenant: String, agent: String = "", skill: String = "", exempt: [String] = [],
    liftedUnixMs: Int64? = nil
  ) {
    self.cause = cause
    self.tenant = tenant
    self.agent = ExactText(agent)
    self.skill = skill
    self.exempt = exempt
    self.liftedUnixMs = liftedUnixMs
  }

  /// `party` belongs to the ban's tenant or peer.
  func covers(_ party: Party, calling queue: QueueName, _ occasion: RightsTable.Occasion) -> Bool {
    if let liftedUnixMs {
      guard cause != .suspended, case .stored(let created) = occasion, created < liftedUnixMs else {
        return false
      }
    }
    return (agent.text.isEmpty || isSameText(agent.text, party.name))
      && (skill.isEmpty || skill == "\(queue.tenant)/\(queue.skill)")
      && !exempt.contains(party.tenant)
  }
}
