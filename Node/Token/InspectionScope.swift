public import Base

/// The skills whose workers and calls a key may see: those of its own tenant that it may serve. The right to call a skill is
/// not enough, as the history names the other callers.
public struct InspectionScope: Sendable {
  public let tenant: String
  /// The key's name in the audit log.
  public private(set) var actor: String
  private let binding: KeyBinding?
  /// The skills of a verified certificate; nil: the key has none.
  private let skills: ServedSkills?

  /// Throws `forbidden` for a guest from another cluster, and for a key that may not use queues.
  public init(
    _ principal: Principal, _ scopes: Scopes, _ binding: KeyBinding?, standing: Standing? = nil
  ) throws(Fault) {
    if principal.isOfPeer || principal.anonymous {
      throw Fault(.forbidden, "only a tenant of this cluster may inspect its queues")
    }
    guard scopes.contains(.channels) else {
      throw Fault(.forbidden, "the token lacks the scope `channels`")
    }
    tenant = principal.org
    actor = Caller.naming(standing, binding, in: Caller.actor(principal, binding))
    self.binding = binding
    skills = standing?.isCertified == true ? standing?.skills : nil
  }

  /// Returns the scope with the caller's address in its `actor`.
  public func asking(from address: String) -> InspectionScope {
    var scope: InspectionScope = self
    scope.actor = AuditActor.adding("address", address, to: actor)
    return scope
  }

  public func contains(_ queue: String) -> Bool { (try? require(queue)) != nil }

  /// Throws `forbidden` by the name alone, so that a refusal does not reveal whether the queue exists.
  public func require(_ queue: String) throws(Fault) {
    guard let name = QueueName(queue) else { throw QueueName.fault(queue) }
    guard name.tenant == tenant else { throw otherTenant }
    try binding?.require(.read, skill: name)
    try skills?.require(name)
  }

  /// Narrows a prefix of queues' names to the tenant. Throws `forbidden` if only other tenants' names can have it.
  public func narrow(prefix: String) throws(Fault) -> String {
    let own = tenant + "/"
    if own.hasPrefix(prefix) { return own }
    guard prefix.hasPrefix(own) else { throw otherTenant }
    return prefix
  }

  private var otherTenant: Fault {
    Fault(.forbidden, "this key may inspect only queues whose names begin with \(tenant)/")
  }
}
