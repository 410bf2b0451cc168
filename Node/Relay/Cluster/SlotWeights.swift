import Base
import Engine
import Loop
import Ring
import Store

extension ClusterHost {
  /// Bytes that the plan's hand-overs copy, and the nodes that did not say how much theirs are. On the cluster's loop.
  func weigh(_ plan: RingPlan, _ done: @escaping (UInt64, [NodeID]) -> Void) {
    let bySource = Dictionary(grouping: plan.moves, by: \.from)
    if bySource.isEmpty { return done(0, []) }
    let gathering = WeightGathering(left: bySource.count, done)
    for (source, moves) in bySource {
      let slots = SlotList.write(moves.map(\.slot))
      calls.ask(source, "Weigh", slots, timeout: .seconds(2)) { result in
        guard case .success(let bytes) = result, bytes.count == 8 else {
          return gathering.receive(nil, from: source)
        }
        gathering.receive(UInt64(bigEndianBytes: bytes), from: source)
      }
    }
  }
}

/// Sums what owners say. On the cluster's loop.
private final class WeightGathering: @unchecked Sendable {
  private var left: Int
  private var sum: UInt64 = 0
  private var silent: [NodeID] = []
  private let done: (UInt64, [NodeID]) -> Void
  init(left: Int, _ done: @escaping (UInt64, [NodeID]) -> Void) {
    self.left = left
    self.done = done
  }
  func receive(_ bytes: UInt64?, from node: NodeID) {
    sum &+= bytes ?? 0
    if bytes == nil { silent.append(node) }
    left -= 1
    if left == 0 { done(sum, silent.sorted()) }
  }
}
