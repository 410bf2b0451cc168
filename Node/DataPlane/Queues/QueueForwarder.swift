import Engine
import Grpc
import NodeCore
import Ownership
import PeerRpc
import Queue
import Tls

extension NodeLimits {
  /// Time without a response after which a forwarded stream gets a heartbeat. Clients give a stream up after 5 s.
  static let queueHeartbeat = Interval.milliseconds(1_500)
  /// Time for which a stream without an answer stays open after a failure, unless its route changes: when the owner cannot be
  /// reached, and when it refuses the stream. This paces the client's attempts.
  static let queueUnreachableWait = Interval.seconds(1)
  static let queueRefusedWait = Interval.milliseconds(200)
  /// Time for which a node that has refused a trunk gets pipes without another try, unless one of them fails.
  static let trunkRetryPause: Interval = .minutes(1)
  /// The round trip that is assumed to another region until it has been measured.
  static let unmeasuredRoundTrip = Interval.milliseconds(100)
}

/// A stream to a queue that another node may own: an agent's, or a lane's to its main queue.
protocol ForwardedStream: QueueReceiver {
  var isFollower: Bool { get }
  /// The bytes are borrowed.
  func receiveResponse(unframed response: UnsafeRawBufferPointer)
  /// The owner has not served the stream. `wait` paces the next attempt.
  func receiveOwnerFailure(_ fault: Fault, wait: Interval)
  func receiveCongestion(_ isCongested: Bool)
  /// The route may have changed.
  func followRoute()
  /// The stream awaits something. It calls `startTicks` when that begins.
  var needsTicks: Bool { get }
  /// Only the forwarder sets it.
  var isTicked: Bool { get set }
  func tick()
}

extension ForwardedStream {
  /// Takes the end of the stream to the owner. Only a queue's own verdict has a `posthouse-code`.
  func receiveOwnerEnd(code: String?, _ message: String) {
    guard let code = code.flatMap({ FaultCode(rawValue: $0) }) else {
      return receiveOwnerFailure(
        Fault(.unavailable, "the node that has the queue does not answer: \(message)"),
        wait: NodeLimits.queueUnreachableWait)
    }
    receiveQueueEnd(Fault(code, String(message.trimmingPrefix(code.rawValue + ": "))))
  }
}

/// Watches the streams of one loop that lead to another node's queue, or wait for an owner, and holds their connections.
final class QueueForwarder: @unchecked Sendable {
  /// A connection to another node.
  final class Connection {
    let node: NodeID
    let endpoint: Endpoint
    let client: GrpcClient
    /// The number of its pipes and trunks.
    var streams: Int = 0
    /// When the node has shown that it runs a version without trunks.
    var trunkRefusedAt: Instant?

    init(to node: NodeID, at endpoint: Endpoint, _ client: GrpcClient) {
      self.node = node
      self.endpoint = endpoint
      self.client = client
    }

    func serves(_ route: QueueRoute) -> Bool {
      node == route.target.elsewhere && endpoint == route.endpoint
    }
  }

  private static let tickPeriod = Interval.milliseconds(250)

  /// The shard holds it.
  @safe private unowned(unsafe) let shard: Shard
  @LoopBound private var streams: [ObjectIdentifier: (number: UInt64, stream: any ForwardedStream)]
  @LoopBound private(set) var connections: [Connection]
  /// The streams for the next tick, which is scheduled unless there are none.
  private(set) var ticked: [any ForwardedStream] = []
  private var isReviewDue = false
  private var lastNumber: UInt64 = 0

  init(shard: Shard) {
    self.shard = shard
    _streams = LoopBound([:], on: shard.loop)
    _connections = LoopBound([], on: shard.loop)
  }

  /// The dictionary's own order depends on addresses, so a simulated run would not repeat.
  private var orderedStreams: [any ForwardedStream] {
    streams.values.sorted { $0.number < $1.number }.map(\.stream)
  }

  func watch(_ stream: any ForwardedStream) {
    lastNumber += 1
    streams[ObjectIdentifier(stream)] = (lastNumber, stream)
  }

  func forget(_ stream: any ForwardedStream) { streams[ObjectIdentifier(stream)] = nil }

  /// Opens a stream to the route's node. nil: its address is unknown, or the stream has failed already.
  func pipe(for stream: any ForwardedStream, as client: QueueClient, by route: QueueRoute)
    -> QueuePipe?
  {
    guard let connection = connection(by: route) else { return nil }
    let pipe = QueuePipe(for: stream, client, over: connection)
    return pipe.isOpen ? pipe : nil
  }

  /// nil: the route's node has recently refused a trunk, or its address is unknown.
  func trunkConnection(by route: QueueRoute) -> Connection? {
    guard let connection = connection(by: route) else { return nil }
    guard let refusedAt = connection.trunkRefusedAt else { return connection }
    return shard.loop.now.monotonic - refusedAt < NodeLimits.trunkRetryPause ? nil : connection
  }

  /// Returns a connection that can take another stream.
  private func connection(by route: QueueRoute) -> Connection? {
    guard let node = route.target.elsewhere, let endpoint = route.endpoint,
      let links = shard.far?.links
    else { return nil }
    let known = connections.first { $0.serves(route) && $0.streams < Limits.streamsPerConnection }
    if let known { return known }
    let client = GrpcClient(
      loop: shard.loop, endpoint: endpoint,
      tls: { [tls = links.tls] _ in tls.makeClientWire(expecting: node) },
      settings: .betweenNodes)
    client.closesWhenIdleFor = .minutes(1)
    let made = Connection(to: node, at: endpoint, client)
    connections.append(made)
    return made
  }

  /// A slot has another owner, a node has another address, or a link is down or up. The changes of one turn share a review.
  func receiveRouteChange() {
    if streams.isEmpty && connections.isEmpty || exchange(&isReviewDue, with: true) { return }
    shard.loop.post { [self] in
      isReviewDue = false
      for stream in orderedStreams { stream.followRoute() }
      // A connection that was cut may stay silent for seconds after its node is back.
      for connection in connections where connection.streams == 0 { connection.client.close() }
      connections.removeAll { $0.streams == 0 }
    }
  }

  /// Ticks a stream for as long as it `needsTicks`.
  func startTicks(of stream: any ForwardedStream) {
    if exchange(&stream.isTicked, with: true) { return }
    ticked.append(stream)
    if ticked.count == 1 { shard.loop.schedule(after: Self.tickPeriod) { [self] in tick() } }
  }

  private func tick() {
    for stream in exchange(&ticked, with: []) {
      stream.tick()
      stream.isTicked = false
      if stream.needsTicks { startTicks(of: stream) }
    }
  }
}
