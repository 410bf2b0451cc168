import ChannelMessages
package import Engine
package import Grpc
import Http
package import NodeCore
import Queue
import SessionWire

/// `posthouse.v1.QueueService/Session`: all attachments of an agent on one stream (docs/specification/session.md). No
/// attachment pauses or ends the stream. One that cannot go on holds its requests instead, and ends when they exceed their
/// bound.
///
/// The key is checked once for the session, and a revocation or a drain ends the whole session. Each attachment has its own
/// credit, and the tenant's `PayloadShare` bounds their sum. So a worker that starts on large backlogs in many queues is
/// only slowed.
package final class AgentSession: QueueSession, GrpcHandler {
  private let server: SessionServer
  private let number: UInt64
  /// The streams to other nodes. May hold closed ones until the next is opened.
  private var trunks: [QueueTrunk] = []
  /// The bytes of small frames since they last had the payloads metered.
  private var unmeteredBytes: Int = 0
  private var heardAt: Instant
  private var silenceTimer: TimerID = .none

  package override init(
    id: SessionID, shard: Shard, principal: Principal, kind: SessionKind, call: GrpcCall
  ) {
    server = SessionServer(call)
    number = shard.queueStreams.nextNumber()
    heardAt = shard.loop.now.monotonic
    super.init(id: id, shard: shard, principal: principal, kind: kind, call: call)
    watchSilence()
  }

  package override func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard call.isOpen, !call.isFinished else { return }
    heardAt = shard.loop.now.monotonic
    do throws(Fault) {
      switch try unsafe server.receive(bytes) {
      case .message(let attachment, let request): unsafe receive(request, on: attachment)
      case .detach(let frame): attachments[frame.attachment]?.close()
      case .ping(let stamp):
        shard.queueStreams.sendHeartbeat(of: number, stamp: stamp)
        for trunk in trunks { trunk.ping(stamp: stamp) }
      case .pong, nil: break
      }
    } catch {
      end(error, discarding: error.code == .stalled)
    }
    server.releaseMessage()
    if server.owesAck || bytes.count >= PayloadMeter.stepBytes {
      return meterPayloads(hasReceived: true)
    }
    unmeteredBytes += bytes.count + SessionLimits.messageCost
    if unmeteredBytes >= PayloadMeter.stepBytes {
      unmeteredBytes = 0
      meterPayloads()
    }
  }

  private func receive(_ request: UnsafeRawBufferPointer, on number: UInt64) {
    guard let attachment = attachments[number] ?? admit(number) else { return }
    // In a trunk, a larger request would end the other attachments too.
    guard request.count <= SessionLimits.messageBytes else {
      return attachment.end(
        Fault(.tooLarge, "a request has at most \(SessionLimits.messageBytes) bytes"))
    }
    unsafe attachment.receive(request)
  }

  /// An attachment counts as a stream, in its key's budget and in the metrics.
  private func admit(_ number: UInt64) -> QueueAttachment? {
    guard server.admit(number, beside: attachments.count) else { return nil }
    if let why = shard.node.readiness.withheld {
      server.finish(number, asUnavailable: why)
      return nil
    }
    guard principal.anonymous || shard.queueStreamBudget.take(principal.key, at: heardAt) else {
      let fault = Fault(.rateLimited, "this key attaches to queues too fast")
      shard.counts.streamsRefused &+= 1
      shard.node.refusals.note(
        "stream", from: call.peer.text, org: principal.org, "rate_limited: \(fault)", at: heardAt)
      server.finish(number, fault)
      return nil
    }
    shard.counts.streamsOpened &+= 1
    return QueueAttachment(number: number, of: self)
  }

  private func watchSilence() {
    let left: Interval = heardAt + NodeLimits.sessionSilence - shard.loop.now.monotonic
    guard left > .seconds(0) else {
      let seconds: Int64 = NodeLimits.sessionSilence.wholeSeconds
      return end(Fault(.unavailable, "the session has sent no frame for \(seconds) s"))
    }
    silenceTimer = shard.loop.schedule(after: left) { [self] in watchSilence() }
  }

  // MARK: payloads

  override var payloadBytes: PayloadBytes {
    var bytes: PayloadBytes = server.payloadBytes
    bytes.forwarded = trunks.reduce(heldBytes) { $0 + $1.unsentBytes }
    return bytes
  }

  override var isSlowed: Bool { super.isSlowed || server.owesAck || trunks.contains { $0.owesAck } }

  override func pace(by share: PayloadShare, mayArrive: Bool) {
    if mayArrive, share.admitsRequest(mayForward: true) { server.sendOwedAck() }
    if trunks.contains(where: \.owesAck), admitsResponses() {
      for trunk in trunks { trunk.sendOwedAck() }
    }
    super.pace(by: share, mayArrive: mayArrive)
  }

  /// Whether the trunks may bring further large responses. Otherwise these wait at the owners, which stop reading their disks.
  private func admitsResponses() -> Bool {
    server.unsentBytes < PayloadMeter.stepBytes
      || shard.node.memory.payloadShare(of: payloadTenant).admitsRead
  }

  private func meterResponses() {
    if server.unsentBytes >= PayloadMeter.stepBytes { meterPayloads() }
  }

  // MARK: QueueSession

  override var heartbeatNumber: UInt64 { number }

  override func send(_ response: QueueResponse, on attachment: QueueAttachment) -> Bool {
    defer { meterResponses() }
    return server.send(response, on: attachment.number, toWorker: attachment.isWorker)
  }

  override func send(_ response: UnsafeRawBufferPointer, on attachment: QueueAttachment) -> Bool {
    defer { meterResponses() }
    return unsafe server.send(response, on: attachment.number, toWorker: attachment.isWorker)
  }

  override func finish(_ attachment: QueueAttachment, _ fault: Fault, discarding: Bool) {
    server.finish(attachment.number, fault, discarding: discarding)
  }

  override func finish(_ attachment: QueueAttachment, asUnavailable reason: String) {
    server.finish(attachment.number, asUnavailable: reason)
  }

  override func trunk(as client: QueueClient, by route: QueueRoute) -> QueueTrunk? {
    if let known = trunks.first(where: { $0.accepts(client, by: route) }) { return known }
    trunks.removeAll { $0.isClosed }
    guard trunks.count < NodeLimits.sessionTrunks,
      let connection = shard.queueForwarder.trunkConnection(by: route)
    else { return nil }
    let trunk = QueueTrunk(for: client, over: connection, on: shard.loop)
    trunk.admitsResponses = { [weak self] in
      guard let self, !admitsResponses() else { return true }
      meterPayloads()
      return false
    }
    trunks.append(trunk)
    return trunk
  }

  override func closeAttachments() {
    shard.loop.cancel(exchange(&silenceTimer, with: .none))
    server.close()
    super.closeAttachments()
    trunks = []
  }
}
