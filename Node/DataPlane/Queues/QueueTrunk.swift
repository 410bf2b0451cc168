import ChannelMessages
import Engine
import Grpc
import Http
import NodeCore
import Ownership
import Queue
import SessionWire

/// An attachment, as its trunk sees it.
protocol TrunkUser: ForwardedStream {
  /// The owner has stopped answering PINGs.
  func receiveOwnerSilence()
  /// The owner has no trunks, and has seen none of these requests.
  func usePipe(as client: QueueClient, repeating requests: [Bytes])
}

/// Carries the attachments of one agent's session to one other node, in a session's frames. It opens with its first request, and
/// closes with its last attachment.
///
/// Each PING of the agent goes once into each trunk. If a PING stays unanswered, the attachments get one heartbeat, which
/// makes their idle workers renew.
///
/// A node of version 0.3.0 refuses the trunk. Each attachment then repeats its requests over a `QueuePipe`. The agent
/// notices nothing, except that these workers cannot become idle.
final class QueueTrunk: GrpcClientHandler {
  static let path: String = "/posthouse.cluster.v1.Cluster/QueueSession"

  private enum Contact {
    case answering
    /// A PING is on its way.
    case asked(TimerID)
    /// The attachments have been told.
    case silent
  }

  private let client: QueueClient
  private let connection: QueueForwarder.Connection
  private let loop: EventLoop
  private var stream: (call: GrpcClientCall, wire: SessionWire)?
  private var users: [UInt64: any TrunkUser] = [:]
  private var lastNumber: UInt64 = 0
  /// The requests that pipes would have to repeat; nil: the owner has accepted the trunk.
  private var unaccepted: [UInt64: [Bytes]]? = [:]
  private var unacceptedBytes: Int = 0
  private var contact: Contact = .answering
  /// The owner's process is stopping, so new attachments need a trunk to its successor.
  private var isOwnerDraining: Bool = false
  private(set) var isClosed: Bool = false
  /// Asked after each frame of a large response. False: the owner sends no further ones until `sendOwedAck`.
  var admitsResponses: () -> Bool = { true }

  init(for client: QueueClient, over connection: QueueForwarder.Connection, on loop: EventLoop) {
    self.client = client
    self.connection = connection
    self.loop = loop
    connection.streams += 1
  }

  /// The bytes of requests that are still at this node.
  var unsentBytes: Int { stream.map { $0.call.queuedBytes + $0.wire.queuedBytes } ?? 0 }

  var owesAck: Bool { stream?.wire.owesAck ?? false }
  func sendOwedAck() { stream?.wire.sendOwedAck() }

  func accepts(_ client: QueueClient, by route: QueueRoute) -> Bool {
    !isClosed && !isOwnerDraining && connection.serves(route) && client == self.client
  }

  /// Returns the attachment's number in this trunk. Its OPEN must follow at once.
  func attach(_ user: any TrunkUser) -> UInt64 {
    lastNumber += 1
    users[lastNumber] = user
    return lastNumber
  }

  /// False: the attachment must end, as too many requests wait.
  func send(_ request: UnsafeRawBufferPointer, on number: UInt64) -> Bool {
    if stream == nil { open() }
    guard let (call, wire) = stream else { return true }
    guard call.queuedBytes < NodeLimits.sessionUnreadBytes else { return false }
    if unaccepted != nil {
      unacceptedBytes += request.count + SessionLimits.messageCost
      guard unacceptedBytes < NodeLimits.sessionWaitingBytes else { return false }
      unaccepted?[number, default: []].append(unsafe Bytes(request))
    }
    let before: Int = wire.queuedBytes
    unsafe wire.send(request: request, on: number, at: loop.now.monotonic)
    return !wire.isOverfull(on: number, since: before)
  }

  func detach(_ number: UInt64) {
    if users.removeValue(forKey: number) != nil { stream?.wire.detach(number) }
    unaccepted?[number] = nil
    guard users.isEmpty else { return }
    // A reset would drop the last requests, such as a cancellation.
    close(flushing: unaccepted == nil)
  }

  func ping(stamp: UInt64) {
    guard let (call, wire) = stream, call.queuedBytes < NodeLimits.sessionUnreadBytes else {
      return
    }
    wire.ping(stamp: stamp)
    guard case .answering = contact else { return }
    let timer: TimerID = loop.schedule(after: NodeLimits.queueHeartbeat) { [self] in
      contact = .silent
      for number in users.keys.sorted() { users[number]?.receiveOwnerSilence() }
    }
    contact = .asked(timer)
  }

  private func open() {
    if isClosed { return }
    let call: GrpcClientCall = connection.client.call(
      Self.path, metadata: client.metadata, limits: QueuePipe.limits, self)
    call.share = accountName(of: client.tenant)
    // A connection that cannot even be begun has failed the call already.
    if !isClosed { stream = (call, SessionWire { call.send($0) }) }
    stream?.wire.defersAcks = true
  }

  private func stopAwaitingPong() {
    if case .asked(let timer) = exchange(&contact, with: .answering) { loop.cancel(timer) }
  }

  private func close(flushing: Bool = false) {
    if exchange(&isClosed, with: true) { return }
    connection.streams -= 1
    stopAwaitingPong()
    guard let (call, wire) = stream.take() else { return }
    wire.close()
    if flushing { call.halfClose() } else { call.cancel() }
  }

  // MARK: GrpcClientHandler

  func receiveHeaders(on call: GrpcClientCall) { unaccepted = nil }

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    guard let wire = stream?.wire else { return }
    // The wire may own the response's bytes, and the trunk may close while they are read.
    defer { withExtendedLifetime(wire) {} }
    stopAwaitingPong()
    do throws(Fault) {
      switch try unsafe wire.receive(bytes, at: loop.now.monotonic) {
      case .message(let number, let response):
        if let user = users[number] { unsafe user.receiveResponse(unframed: response) }
      case .detach(let frame):
        if frame.code == FaultCode.draining.rawValue { isOwnerDraining = true }
        let user = users.removeValue(forKey: frame.attachment)
        user?.receiveOwnerEnd(code: frame.code, frame.reason)
      case .ping, .pong, nil: break
      }
    } catch {
      receiveStatus(.internal, "\(error)", on: call)
    }
    wire.releaseMessage()
    if wire.owesAck, admitsResponses() { wire.sendOwedAck() }
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    if isClosed { return }
    close()
    let requests: [UInt64: [Bytes]]? = status == .unimplemented ? unaccepted.take() : nil
    if requests != nil { connection.trunkRefusedAt = loop.now.monotonic }
    for number in users.keys.sorted() {
      guard let user = users.removeValue(forKey: number) else { continue }
      if let requests {
        user.usePipe(as: client, repeating: requests[number] ?? [])
      } else {
        // The trunk's own code says nothing about a queue.
        user.receiveOwnerEnd(code: nil, message)
      }
    }
  }
}
