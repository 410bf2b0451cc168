package import Base

/// A skill as its caller names it: `tenant/skill`, or `tenant/skill@cluster`.
package struct SkillAddress: Hashable, Sendable, CustomStringConvertible {
  package let queue: QueueName
  package var cluster: String?

  package init(checking text: String) throws(AgentError) {
    let qualified = QualifiedName(text)
    queue = try QueueName(checking: qualified?.name ?? text)
    cluster = qualified?.cluster
  }

  /// The skill's tenant: `tenant`, or `tenant@cluster`.
  package var tenant: String { queue.tenant + (cluster.map { "@" + $0 } ?? "") }

  package var description: String { queue.description + (cluster.map { "@" + $0 } ?? "") }
}

extension QueueName {
  package init(checking text: String) throws(AgentError) {
    guard let name = QueueName(text) else {
      throw AgentError(.runtime, "bad_request", QueueName.fault(text).detail)
    }
    self = name
  }
}
