package import AgentBase
internal import Base

/// The tenant of an agent's credential, else of its token. SAFETY: all but `init` is touched on the loop only.
package final class OwnTenant: @unchecked Sendable {
  private let link: ClusterLink
  private var known: String?

  /// `certified`: the credential's tenant. A relay that could name another could send the agent's calls to a skill of its own.
  package init(certified: String?, _ link: ClusterLink) {
    self.link = link
    known = certified
  }

  /// Gives nil if the agent has neither a credential nor a key. With `outlastsOutage` it waits for the token API until it is
  /// cancelled.
  package func find(outlastsOutage: Bool, _ done: @escaping ResultCallback<String?>) -> Cancellation
  {
    guard known == nil, link.api.hasKey else {
      return link.loop.soon { [known] in done(.success(known)) }
    }
    let steps = Steps(done)
    ask(in: steps, outlastsOutage: outlastsOutage)
    return steps.cancellation
  }

  private func ask(in steps: Steps<String?>, outlastsOutage: Bool) {
    steps.current = link.api.tenant { [self] result in
      switch result {
      case .success(let tenant):
        known = known ?? tenant
        steps.finish(.success(known))
      case .failure(let error):
        // The monitor has the error only if the token API is out of reach.
        guard outlastsOutage, error.isRetriable, error == link.monitor.connection.error else {
          return steps.finish(.failure(error))
        }
        steps.current = link.retry(after: .seconds(1), failedAt: nil) { [self] in
          ask(in: steps, outlastsOutage: true)
        }
      }
    }
  }
}
