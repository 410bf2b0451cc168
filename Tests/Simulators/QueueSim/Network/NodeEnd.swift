import AgentBase
import Base
import ChannelMessages
import Codec
import Queue
import SessionWire

/// The node's end of a session or of an `Attach` stream. It leads each attachment to the owner of its queue.
final class NodeEnd {
  /// The silence of an owner after which the agent gets a heartbeat, and after which the node gives the link up.
  private static let heartbeatPause = Interval.milliseconds(1_500)
  private static let ownerTimeout = Interval.milliseconds(5_500)

  private final class Attachment {
    let number: UInt64
    let link: QueueLink
    let isWorker: Bool
    var heartbeatAt = Instant.zero

    init(_ number: UInt64, _ link: QueueLink, isWorker: Bool) {
      self.number = number
      self.link = link
      self.isWorker = isWorker
    }
  }

  private let stream: SimRpc
  private let process: SimProcess
  /// nil: the stream is one attachment.
  private let wire: SessionWire?
  private var client: QueueClient
  private var attachments: [Attachment] = []
  private var highestNumber: UInt64 = 0
  private var now: Instant { process.time }

  init(of stream: SimRpc, isSession: Bool, for process: SimProcess, at host: String) {
    self.stream = stream
    self.process = process
    wire = isSession ? SessionWire(write: stream.answer) : nil
    client = process.client(at: host)
    if isSession { client.session = process.world.makeNumber() }
  }

  var links: [QueueLink] { attachments.map(\.link) }

  func close() {
    for attachment in attachments { detach(attachment.number) }
    wire?.close()
  }

  // MARK: requests

  /// Traps if the agent breaks a rule of the protocol.
  func receive(_ frame: UnsafeRawBufferPointer) {
    guard let wire else { return receive(try! unsafe QueueRequest(decoding: frame), on: 1) }
    switch try! unsafe wire.receive(frame, at: now) {
    case .message(let number, let bytes):
      receive(try! unsafe QueueRequest(decoding: bytes), on: number)
    case .detach(let frame): detach(frame.attachment)
    case .ping(let stamp):
      wire.pong(stamp: stamp)
      for attachment in attachments where attachment.isWorker {
        attachment.link.sendHeartbeat(stamp, at: now)
      }
    case .pong, nil: break
    }
  }

  private func receive(_ request: QueueRequest, on number: UInt64) {
    process.messageCount += 1
    invariant(
      (request.kind == .open) == (number > highestNumber),
      "attachment \(number) has a misplaced \(request.kind)")
    if request.kind == .open { return attach(number, request) }
    attachments.first { $0.number == number }?.link.send(request, at: now)
  }

  private func attach(_ number: UInt64, _ open: QueueRequest) {
    highestNumber = number
    let link = process.world.route(QueueName(queueOrLane: open.queue)!, client, process)
    let attachment = Attachment(number, link, isWorker: open.worker != 0)
    attachments.append(attachment)
    var open = open
    if process.predatesLanes {
      open.revision = 1
    } else if !client.region.isEmpty {
      send(QueueResponse(kind: .nearest, lane: client.region), on: attachment)
    }
    link.send(open, at: now)
  }

  private func detach(_ number: UInt64) {
    guard let index = attachments.firstIndex(where: { $0.number == number }) else { return }
    attachments.remove(at: index).link.isGivenUp = true
  }

  // MARK: responses

  func advance() {
    for attachment in attachments {
      let link = attachment.link
      guard let responses = link.takeResponses(within: Self.ownerTimeout, at: now) else {
        end(attachment, link.stream.refusal ?? Fault(.unavailable, "the queue's node is lost"))
        continue
      }
      for response in responses { send(response, on: attachment) }
      if let since = link.silentSince,
        now - max(since, attachment.heartbeatAt) > Self.heartbeatPause
      {
        sendHeartbeat(on: attachment)
      }
    }
  }

  private func sendHeartbeat(on attachment: Attachment) {
    attachment.heartbeatAt = now
    if process.hasNodeHeartbeats { send(QueueResponse(), on: attachment) }
  }

  private func send(_ response: QueueResponse, on attachment: Attachment) {
    process.messageCount += 1
    guard let wire else { return stream.answer(response.framed()) }
    wire.send(response, on: attachment.number, toWorker: attachment.isWorker, at: now)
  }

  private func end(_ attachment: Attachment, _ fault: Fault) {
    let code = fault.code
    if code == .unavailable { sendHeartbeat(on: attachment) }
    detach(attachment.number)
    guard let wire else { return stream.finish(RpcEnd(code.grpc, "\(fault)", code: code.rawValue)) }
    wire.finish(
      attachment.number, status: UInt32(code.grpc.rawValue), code: code.rawValue, reason: "\(fault)"
    )
  }
}
