import Base
import ChannelMessages
import Codec
import Digest
import Engine
import Grpc
import Loop
import Report
import SessionWire
import Testing

@testable import DataPlane
@testable import NodeCore
@testable import Operations
@testable import Relay

/// A session in which a test plays the callers and the workers.
private final class TestSession {
  let call: GrpcBlockingStream
  let wire: SessionWire
  private let client: GrpcBlockingClient
  private var responses: [UInt64: [QueueResponse]] = [:]
  private var ends: [UInt64: SessionFrame] = [:]
  private var pong: UInt64 = 0

  init(_ node: LinkedNode) throws {
    client = try node.agent()
    call = client.bidi(QueueService.session.path)
    wire = SessionWire { [call] in call.send(framed: $0) }
  }
  deinit { client.close() }

  func send(_ request: QueueRequest, on number: UInt64) {
    wire.send(request, on: number, at: .zero)
  }

  func openCaller(_ number: UInt64, of queue: String = "acme/s") {
    send(QueueRequest(kind: .open, queue: queue, revision: Limits.queueRevision), on: number)
  }

  /// Returns whether the queue lets the worker be idle.
  @discardableResult func openWorker(_ number: UInt64, of queue: String = "acme/s") throws -> Bool {
    let key = QueueKey(id: 1, number: 1, publicKey: [1], signature: [1], wrapped: [1])
    let config = QueueConfig(identity: [1], keys: [key], maxAttempts: 3)
    let open = QueueRequest(
      kind: .open, queue: queue, milliseconds: 600_000, worker: number, stamp: 1, slots: 9,
      revision: Limits.queueRevision)
    send(open, on: number)
    send(QueueRequest(kind: .configure, config: config), on: number)
    send(QueueRequest(kind: .renew, stamp: 2, slots: 9, idle: true), on: number)
    _ = try next(.renewed, on: number)
    return try next(.renewed, on: number).idle
  }

  func submit(_ tag: UInt8, bytes: Int, on number: UInt64) {
    let piece = QueuePiece(data: Array(repeating: tag, count: bytes), last: true)
    let request = QueueRequest(
      kind: .submit, id: Array(repeating: tag, count: 16), tag: UInt64(tag), piece: piece, keyID: 1,
      milliseconds: 600_000)
    send(request, on: number)
  }

  /// Skips the responses of other kinds.
  func next(_ kind: QueueResponseKind, on number: UInt64) throws -> QueueResponse {
    while true {
      while responses[number]?.isEmpty == false {
        if let first = responses[number]?.removeFirst(), first.kind == kind { return first }
      }
      try #require(ends[number] == nil)
      try read()
    }
  }

  func end(of number: UInt64) throws -> String? {
    while ends[number] == nil { try read() }
    return ends[number]?.code
  }

  func ping(_ stamp: UInt64) throws {
    wire.ping(stamp: stamp)
    while pong != stamp { try read() }
  }

  private func read() throws {
    let frame = try #require(try call.next(timeout: .seconds(90)))
    try frame.withUnsafeBytes {
      switch try wire.receive($0, at: .zero) {
      case .message(let number, let bytes):
        responses[number, default: []].append(try QueueResponse(decoding: bytes))
      case .detach(let end): ends[end.attachment] = end
      case .pong(let stamp): pong = stamp
      default: break
      }
    }
  }
}

extension LinkedNode {
  fileprivate func sum(_ count: @escaping @Sendable (Shard) -> Int) -> Int {
    host.plane.shards.reduce(0) { sum, shard in sum + (shard.loop.call { count(shard) } ?? 0) }
  }

  fileprivate var forwardedStreams: Int {
    sum { $0.queueForwarder.connections.reduce(0) { $0 + $1.streams } }
  }
}

@Suite("An agent's session at real nodes", .serialized, .timeLimit(.minutes(10)))
struct AgentSessionTests {
  private func linked(_ count: Int, older: Int? = nil) throws -> LinkedNodes {
    let cluster = try LinkedNodes(count, older: older)
    try #require(cluster.waitUntilUp())
    return cluster
  }

  @Test(
    "A call reaches a worker at its own node, over one trunk, and over pipes to an older owner",
    arguments: [(1, nil, 0), (2, nil, 1), (2, 1, 2)] as [(Int, Int?, Int)])
  func call(nodes: Int, older: Int?, streams: Int) throws {
    let cluster = try linked(nodes, older: older)
    let entry = cluster.nodes[0]
    let session = try TestSession(entry)
    #expect(try session.openWorker(1) == (older == nil))
    session.openCaller(2)
    try session.ping(77)
    session.submit(1, bytes: 300_000, on: 2)
    let lease = try session.next(.lease, on: 1)
    #expect(lease.stamp == (older == nil ? 77 : 2))
    session.send(QueueRequest(kind: .output, tag: lease.tag, piece: lease.piece), on: 1)
    #expect(try session.next(.data, on: 2).piece?.data.count == 300_000)
    #expect(entry.forwardedStreams == streams)
    try awaitThat { entry.sum { $0.queueForwarder.ticked.count } == 0 }
    session.call.cancel()
    try awaitThat { entry.forwardedStreams == 0 && entry.sum { $0.sessions.count } == 0 }
    cluster.stop(0)
  }

  @Test("A bad request ends its attachment, and a bad frame the session", arguments: [1, 2])
  func badInput(nodes: Int) throws {
    let cluster = try linked(nodes)
    let session = try TestSession(cluster.nodes[0])
    try session.openWorker(1)
    session.openCaller(2, of: "no name")
    session.send(QueueRequest(kind: .renew), on: 3)
    session.openCaller(4)
    session.call.send(SessionFrame(kind: .message, attachment: 4, data: [0xff]))
    session.openCaller(5)
    let huge = [UInt8](repeating: 0, count: SessionLimits.messageBytes + 1)
    session.call.send(SessionFrame(kind: .message, attachment: 5, data: huge))
    #expect(
      try (2...5).map(session.end) == ["bad_request", "bad_request", "bad_request", "too_large"])
    session.send(QueueRequest(kind: .renew, stamp: 3), on: 1)
    #expect(try session.next(.renewed, on: 1).stamp == 3)
    session.call.send([0xff])
    #expect(#expect(throws: GrpcError.self) { try session.ping(4) }?.status == .invalidArgument)
    cluster.stop(0)
  }

  @Test(
    "A tenant above its share of the memory is refused new calls, while stored ones and other tenants go on"
  )
  func memoryShare() throws {
    let cluster = try linked(1)
    let node = cluster.nodes[0]
    let memory = node.host.context.memory
    let session = try TestSession(node)
    try session.openWorker(1)
    try session.openWorker(2, of: "globex/s")
    session.openCaller(3)
    session.openCaller(4, of: "globex/s")
    session.submit(1, bytes: 1, on: 3)
    let lease = try session.next(.lease, on: 1)
    memory.add(memory.limitBytes, to: .catalogue, of: "acme")
    try awaitThat { node.sum { $0.memoryLevels["acme"] == .exhausted ? 0 : 1 } == 0 }
    session.submit(2, bytes: 1, on: 3)
    #expect(try session.next(.ended, on: 3).code == "overloaded")
    session.send(QueueRequest(kind: .output, tag: lease.tag, piece: lease.piece), on: 1)
    #expect(try session.next(.data, on: 3).tag == 1)
    session.submit(3, bytes: 1, on: 4)
    #expect(try session.next(.stored, on: 4).tag == 3)
    memory.add(-memory.limitBytes, to: .catalogue, of: "acme")
    try awaitThat { node.sum { $0.memoryLevels.isEmpty ? 0 : 1 } == 0 }
    session.submit(4, bytes: 1, on: 3)
    #expect(try session.next(.lease, on: 1).id.first == 4)
    cluster.stop(0)
  }

  @Test("A throttled caller gets heartbeats, loses nothing, and does not slow a worker")
  func throttle() throws {
    let cluster = try linked(1)
    let plane = cluster.nodes[0].host.plane
    let session = try TestSession(cluster.nodes[0])
    try session.openWorker(1)
    session.openCaller(2)
    for shard in plane.shards { shard.loop.call { shard.slowTenants = [Principal.anyone.account] } }
    session.submit(1, bytes: 1 << 20, on: 2)
    #expect(try session.next(.stored, on: 2).tag == 1)
    session.submit(2, bytes: 1, on: 2)
    _ = try session.next(.unspecified, on: 2)
    try session.openWorker(3, of: "acme/other")
    plane.eachShard { $0.slowTenants = [] }
    #expect(try session.next(.stored, on: 2).tag == 2)
    cluster.stop(0)
  }

  @Test("A stalled owner wakes an idle worker, and a new route ends only the attachment")
  func silentOwner() throws {
    let cluster = try linked(2)
    let session = try TestSession(cluster.nodes[0])
    #expect(try session.openWorker(1))
    let isStalled = Lock(true)
    defer { isStalled.withLock { $0 = false } }
    let hasStalled = Lock(false)
    cluster.nodes[1].host.loops[0].post {
      hasStalled.withLock { $0 = true }
      _ = eventually(seconds: 90) { isStalled.withLock { !$0 } }
    }
    try awaitThat { hasStalled.withLock { $0 } }
    try session.ping(3)
    _ = try session.next(.unspecified, on: 1)
    #expect(cluster.nodes[0].forwardedStreams == 1)
    isStalled.withLock { $0 = false }
    cluster.give(everythingTo: 0)
    #expect(try session.end(of: 1) == "unavailable")
    try session.ping(4)
    cluster.stop(0)
  }
}
