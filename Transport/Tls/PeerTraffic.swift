internal import Base
internal import Loop
internal import Report
internal import Synchronization

/// Counts the bytes of the TLS records that a node sends to each other node after the handshakes. Only a certificate of the
/// cluster adds a counter.
final class PeerTraffic: Sendable {
  /// Shared by all connections to one node, so that a write takes no lock.
  final class Counter: Sendable {
    fileprivate let bytes = Atomic<Int>(0)
    fileprivate let flow = Lock<(counts: FlowCounts, lacksBbr: Bool)>((FlowCounts(), false))

    func add(_ counts: FlowCounts, lacksBbr: Bool) {
      flow.withLock {
        $0.counts.add(counts)
        $0.lacksBbr = lacksBbr
      }
    }

    func add(_ count: Int) { bytes.wrappingAdd(count, ordering: .relaxed) }
  }

  private let counters = Lock<[NodeID: Counter]>([:])
  private let begun = Atomic<Int>(0)

  var handshakes: Int { begun.load(ordering: .relaxed) }

  func countHandshake() { begun.wrappingAdd(1, ordering: .relaxed) }

  func counter(of node: NodeID) -> Counter {
    counters.withLock {
      let counter = $0[node] ?? Counter()
      $0[node] = counter
      return counter
    }
  }

  func flow(to node: NodeID) -> (counts: FlowCounts, lacksBbr: Bool) {
    counters.withLock { $0[node] }?.flow.withLock { $0 } ?? (FlowCounts(), false)
  }

  var sent: [NodeID: Int] {
    counters.withLock { $0.mapValues { $0.bytes.load(ordering: .relaxed) } }
  }
}
