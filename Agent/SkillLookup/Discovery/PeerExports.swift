package import AgentBase
internal import Base
package import RelayAccess

/// Asks the token API which skills the peer clusters export. `discover` can do without them, so a failure is only logged.
/// SAFETY: all but `init` is touched on the loop only.
package final class PeerExports: @unchecked Sendable {
  private static let longestWait = Duration.seconds(2)

  private let link: ClusterLink
  /// Until then the token API is not asked.
  private var quietUntil = Instant.zero
  private var now: Instant { link.loop.now.monotonic }

  package init(_ link: ClusterLink) { self.link = link }

  /// Gives the peers' skills of this name.
  package func find(
    _ skill: String, within timeout: Duration, _ done: @escaping ([FoundAgent]) -> Void
  ) -> Cancellation {
    guard link.api.hasKey, QueueName(tenant: "a", skill: skill) != nil, quietUntil <= now else {
      return link.loop.soon { done([]) }
    }
    let receive: ResultCallback<PeerList> = { [self] in done(read($0, of: skill)) }
    return withTimeout(
      min(Self.longestWait, timeout), "asking the token API", on: link.loop, receive
    ) {
      link.api.peers(withSkill: skill, $0)
    }
  }

  private func read(_ result: Result<PeerList, AgentError>, of skill: String) -> [FoundAgent] {
    switch result {
    case .success(let list):
      if list.peers.isEmpty { quietUntil = now + .seconds(1) }
      return list.skills.map { found in
        FoundAgent(
          queue: "\(found.skill)@\(found.peer)",
          Skill(skill, description: found.description, tags: found.tags))
      }
    case .failure(let error):
      link.monitor.warn("the skills of peer clusters are left out of searches: \(error)")
      quietUntil = now + .seconds(4)
      return []
    }
  }
}
