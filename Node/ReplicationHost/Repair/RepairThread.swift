import ClusterMessages
import ControlPlane
import NodeCore
import PeerRpc

/// A thread that may block on the disk and on other nodes, and whose waits end when the node stops.
final class RepairThread: @unchecked Sendable {
  private unowned let cluster: ClusterHost
  private let signal = Signal()
  private let stopping = Guarded(false)
  private let began = ContinuousClock.now
  private var thread: WorkerThread?

  init(_ cluster: ClusterHost) { self.cluster = cluster }

  /// Calls `step` again and again until `stop`.
  func start(named name: String, _ step: @escaping @Sendable () -> Void) {
    thread = WorkerThread(named: name) { [self] in while !isStopping { step() } }
  }

  func stop() {
    stopping.value = true
    wake()
    thread?.join()
    thread = nil
  }

  var isStopping: Bool { stopping.value }

  /// Monotonic time, from zero.
  var now: Instant {
    let (seconds, attoseconds) = (ContinuousClock.now - began).components
    return Instant(nanoseconds: seconds * 1_000_000_000 + attoseconds / 1_000_000_000)
  }

  func wake() { signal.raise() }

  /// Sleeps for `time`, or until `wake`.
  func rest(_ time: Interval) {
    if !isStopping { _ = signal.wait(milliseconds: Int(time.nanoseconds / 1_000_000)) }
  }

  /// Calls another node and waits for the answer.
  func call<Request, Response>(
    _ peer: NodeID, _ method: ClusterService.Method<Request, Response>, _ request: Request
  ) throws(Fault) -> Response {
    let answer = Guarded<Result<Response, Fault>?>(nil)
    let timeout = Interval.milliseconds(Limits.clusterCallMilliseconds)
    cluster.calls.call(peer, method, request, timeout: timeout, on: cluster.loop) { [signal] in
      answer.value = $0
      signal.raise()
    }
    while !isStopping {
      signal.wait()
      if let result = answer.value { return try result.get() }
    }
    throw Fault(.draining)
  }
}

extension ClusterHost {
  /// Returns the nodes that the map wants to have a slot, the owner first.
  func nodesWithReplica(of slot: UInt16) -> [NodeID] {
    let map = map.value
    guard map.version > 0, Int(slot) < map.slotCount else { return [] }
    return [map.owner(of: slot)] + map.placement(of: slot).followers
  }
}
