import Base
import ChannelMessages
import Codec
import Grpc
import Http
import Loop
import TestKit

/// An agent's stream to one queue, which opens again after a failure or a silence. It goes through a node of the agent's region,
/// and after repeated failures of such nodes through any node. On the agent's loop.
final class SiteStream: GrpcClientHandler {
  enum Event {
    case opened
    case response(QueueResponse)
    case closed
  }

  /// The connections of one agent.
  final class Link {
    let loop: EventLoop
    private let region: Region?
    private unowned let world: World
    private var clients: [Int32: GrpcClient] = [:]
    private var node: SimulatedNode
    private var failures = 0

    /// On the region's site.
    init(in region: Region?, of world: World) {
      guard let loop = try? EventLoop.start(index: 0, name: "agent") else { world.fail("no loop") }
      self.loop = loop
      self.region = region
      self.world = world
      node = world.random.pick(region?.nodes(in: world) ?? world.nodes)
    }

    var now: Instant { loop.now.monotonic }

    func startTicks(_ tick: @escaping () -> Void) {
      tick()
      loop.schedule(after: .milliseconds(Limits.queueTickMilliseconds)) { self.startTicks(tick) }
    }

    fileprivate var client: GrpcClient {
      let client = clients[node.number] ?? GrpcClient(loop: loop, endpoint: node.agentEndpoint)
      clients[node.number] = client
      return client
    }

    fileprivate func noteFailure(of failed: GrpcClient) {
      guard failed === client else { return }
      failures += 1
      let near = region?.nodes(in: world) ?? world.nodes
      node = world.random.pick(failures >= near.count ? world.nodes : near)
    }
  }

  private let link: Link
  private let listener: (Event) -> Void
  private var attempt: (call: GrpcClientCall, client: GrpcClient)?
  private var silentSince: Instant?
  private var opensAt = Instant.zero

  /// The first tick opens the stream.
  init(over link: Link, _ listener: @escaping (Event) -> Void) {
    self.link = link
    self.listener = listener
  }

  func tick() {
    if attempt == nil, link.now >= opensAt {
      attempt = (link.client.call(QueueService.attach.path, self), link.client)
      silentSince = link.now
      listener(.opened)
    } else if let silentSince, link.now - silentSince > .seconds(5) {
      // What the stream has sent stays on its way, as in a node that is frozen.
      end(isFaultOfNode: true)?.halfClose()
    }
  }

  func send(_ requests: [QueueRequest]) {
    guard let call = attempt?.call else { return }
    for request in requests {
      if request.kind == .renew { silentSince = silentSince ?? link.now }
      call.send(request.framed())
    }
  }

  func close() {
    opensAt = .distantFuture
    attempt.take()?.call.cancel()
  }

  @discardableResult
  private func end(isFaultOfNode: Bool) -> GrpcClientCall? {
    guard let ended = attempt.take() else { return nil }
    if isFaultOfNode { link.noteFailure(of: ended.client) }
    silentSince = nil
    opensAt = link.now + .milliseconds(200)
    listener(.closed)
    return ended.call
  }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    guard call === attempt?.call, let response = try? QueueResponse(decoding: bytes) else { return }
    silentSince = nil
    if response.kind != .unspecified { listener(.response(response)) }
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    if call === attempt?.call { end(isFaultOfNode: call.trailers["posthouse-code"] == nil) }
  }
}
