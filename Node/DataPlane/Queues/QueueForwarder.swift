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
  /// The round trip that is assumed to another region until it has been measured.
  static let unmeasuredRoundTrip = Interval.milliseconds(100)
}

/// A stream to a queue that another node may own: an agent's, or a lane's to its main queue.
protocol ForwardedStream: QueueReceiver {
  var isFollower: Bool { get }
  /// The owner has not served the stream. `wait` paces the next attempt.
  func receiveOwnerFailure(_ fault: Fault, wait: Interval)
  func receiveCongestion(_ isCongested: Bool)
  /// The route may have changed.
  func followRoute()
  func tick()
}

/// Watches the streams of one loop that lead to another node's queue, or wait for an owner, and holds their connections.
final class QueueForwarder: @unchecked Sendable {
  /// A connection to another node, and the number of its pipes.
  final class Connection {
    let node: NodeID
    let endpoint: Endpoint
    let client: GrpcClient
    var pipes = 0

    init(to node: NodeID, at endpoint: Endpoint, _ client: GrpcClient) {
      self.node = node
      self.endpoint = endpoint
      self.client = client
    }
  }

  private static let tickPeriod = Interval.milliseconds(250)

  /// The shard holds it.
  @safe private unowned(unsafe) let shard: Shard
  @LoopBound private var streams: [ObjectIdentifier: (number: UInt64, stream: any ForwardedStream)]
  @LoopBound private var connections: [Connection]
  private var isTicking = false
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
    scheduleTick()
  }

  func forget(_ stream: any ForwardedStream) { streams[ObjectIdentifier(stream)] = nil }

  /// Opens a stream to the route's node. nil: its address is unknown, or the stream has failed already.
  func pipe(for stream: any ForwardedStream, as client: QueueClient, by route: QueueRoute)
    -> QueuePipe?
  {
    guard let node = route.target.elsewhere, let endpoint = route.endpoint,
      let links = shard.far?.links
    else { return nil }
    let pipe = QueuePipe(for: stream, client, over: connection(to: node, at: endpoint, of: links))
    return pipe.isOpen ? pipe : nil
  }

  /// Returns a connection that can take another stream.
  private func connection(to node: NodeID, at endpoint: Endpoint, of links: LinkHost) -> Connection
  {
    let known = connections.first {
      $0.node == node && $0.endpoint == endpoint && $0.pipes < Limits.streamsPerConnection
    }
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
      for connection in connections where connection.pipes == 0 { connection.client.close() }
      connections.removeAll { $0.pipes == 0 }
    }
  }

  private func scheduleTick() {
    if streams.isEmpty || exchange(&isTicking, with: true) { return }
    shard.loop.schedule(after: Self.tickPeriod) { [self] in
      for stream in orderedStreams { stream.tick() }
      isTicking = false
      scheduleTick()
    }
  }
}
