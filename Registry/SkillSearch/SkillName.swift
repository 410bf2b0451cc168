internal import Base

/// The parts of `tenant/skill` or `tenant/skill@cluster`.
public struct SkillName: Sendable {
  /// With `@cluster` for a peer's tenant, so that it never equals a namesake in this cluster.
  public let tenant: String
  public let skill: String
  public let cluster: String?

  public init?(_ text: String) {
    let qualified = QualifiedName(text)
    guard let queue = QueueName(qualified?.name ?? text) else { return nil }
    cluster = qualified?.cluster
    tenant = qualified.map { "\(queue.tenant)@\($0.cluster)" } ?? queue.tenant
    skill = queue.skill
  }
}
