package import ChannelMessages
import Grpc
package import NodeCore
import Ownership
package import Queue

/// Keeps the stream from a lane to its main queue open, at this node or another. On the lane's loop.
///
/// It sends nothing while nothing changes. The connection's keepalive finds an owner that has restarted without closing it.
///
/// The owner accepts `follower` only with metadata that nodes set among themselves, so an agent cannot send it, even through an
/// older node.
package final class LaneFollower: ForwardedStream {
  private enum Way {
    case here(client: UInt64)
    case far(QueuePipe)
  }

  /// The time for an answer to OPEN, which may have to wait until the main queue is loaded.
  private static let openTimeout = Interval.seconds(10)
  /// The pause after a failure doubles within these bounds. A new route ends it.
  private static let pauseMilliseconds: ClosedRange<Int64> = 100...2_000

  /// The shard outlives its queues.
  @safe private unowned(unsafe) let shard: Shard
  private let lane: QueueName
  private let receiveConfig: (QueueResponse) -> Void
  private var state: FollowState
  private var route: QueueRoute
  /// nil: the last stream has failed.
  private var way: Way?
  /// The time of the next attempt; nil: the stream has been answered.
  private var reopensAt: Instant? {
    didSet { if needsTicks { shard.queueForwarder.startTicks(of: self) } }
  }
  var isTicked: Bool = false
  private var pauseMilliseconds = LaneFollower.pauseMilliseconds.lowerBound
  private var isClosed = false

  /// `receiveConfig` gets each CONFIG of the main queue until `close`, and none before this returns.
  package init(
    of lane: QueueName, in state: FollowState, on shard: Shard,
    receiveConfig: @escaping (QueueResponse) -> Void
  ) {
    self.shard = shard
    self.lane = lane
    self.state = state
    self.receiveConfig = receiveConfig
    route = QueueRoute(to: lane.main, from: shard)
    shard.queueForwarder.watch(self)
    open()
  }

  package func report(_ next: FollowState) {
    guard exchange(&state, with: next) != next, let request = next.request(.renew, of: lane) else {
      return
    }
    switch way {
    case .here(let client): shard.queueStreams.pass(request, from: client)
    case .far(let pipe): pipe.send(request)
    case nil: break
    }
  }

  package func close() {
    isClosed = true
    leave()
    shard.queueForwarder.forget(self)
  }

  private func open() {
    leave()
    route = QueueRoute(to: lane.main, from: shard)
    reopensAt = shard.loop.now.monotonic + Self.openTimeout
    let client = QueueClient(tenant: lane.tenant, region: lane.region ?? "")
    guard let request = state.request(.open, of: lane) else {
      invariantFailure("lane \(lane) has a follower that it does not need")
    }
    if route.target.elsewhere == nil {
      way = .here(client: shard.queueStreams.attach(self, to: lane.main, as: client, request))
    } else if let pipe = shard.queueForwarder.pipe(for: self, as: client, by: route) {
      way = .far(pipe)
      pipe.send(request)
    } else {
      retryLater()
    }
  }

  private func leave() {
    switch way.take() {
    case .here(let client): shard.queueStreams.detach(client)
    case .far(let pipe): pipe.close()
    case nil: break
    }
  }

  private func retryLater() {
    leave()
    reopensAt = shard.loop.now.monotonic + .milliseconds(pauseMilliseconds)
    pauseMilliseconds = min(2 * pauseMilliseconds, Self.pauseMilliseconds.upperBound)
  }

  // MARK: ForwardedStream

  var isFollower: Bool { true }
  var needsTicks: Bool { !isClosed && reopensAt != nil }

  func receiveResponse(unframed bytes: UnsafeRawBufferPointer) {
    guard let response = try? unsafe QueueResponse(decoding: bytes) else { return retryLater() }
    receiveResponse(response)
  }

  func receiveResponse(_ response: QueueResponse) {
    guard response.kind == .config else { return }
    reopensAt = nil
    pauseMilliseconds = Self.pauseMilliseconds.lowerBound
    receiveConfig(response)
  }

  func receiveQueueEnd(_ fault: Fault) { retryLater() }
  func receiveOwnerFailure(_ fault: Fault, wait: Interval) { retryLater() }
  /// Its few small requests need no flow control.
  func receiveCongestion(_ isCongested: Bool) {}

  /// The next tick opens the stream, after the forwarder has closed the connection that may have been cut.
  func followRoute() {
    guard route.review(at: shard, isAnswered: reopensAt == nil) else { return }
    leave()
    reopensAt = shard.loop.now.monotonic
  }

  func tick() {
    if !isClosed, let reopensAt, reopensAt <= shard.loop.now.monotonic { open() }
  }
}
