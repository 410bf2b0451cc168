import Base
import Loop

extension ClusterTokens {
  /// Runs `answer` on loop 0 for a caller that the last map lacks, unless it is of another cluster. A node that has bootstrapped
  /// by mistake gets such calls, and the callers would take its signing keys and its empty revocation log for their cluster's.
  func answerUnlessStranger(
    _ caller: NodeID, _ reply: @escaping ClusterCalls.Reply,
    _ answer: @escaping @Sendable (ClusterTokens) -> Void
  ) {
    host.loop.post { [self] in
      let isStranger = host.isStranger(caller)
      loop.post { [self] in
        guard isStranger else { return answer(self) }
        reply(.failure(Fault(.unavailable, "node \(host.name) is of another cluster")))
      }
    }
  }
}
