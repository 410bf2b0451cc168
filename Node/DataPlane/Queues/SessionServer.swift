import ChannelMessages
import Grpc
import Http
import NodeCore
import SessionWire

extension NodeLimits {
  /// Attachments of one session: 5,000 skills with a lane in each of twelve regions. Another one gets `quota_exceeded`.
  static let sessionAttachments: Int = 65_536
  /// Trunks of one session. Under `--auth open`, each tenant needs its own. Further attachments get pipes.
  static let sessionTrunks: Int = 512
  /// Bytes of requests that wait for a trunk's acceptance, and bytes of one account that a loop holds back or has in pipes.
  /// Beyond, an attachment that adds to them ends, and its client attaches again.
  static let sessionWaitingBytes: Int = 256 << 20
  /// Bytes of frames that the other end of a session has not read. Beyond, the session ends.
  static let sessionUnreadBytes: Int = 64 << 20
  /// Time without a frame after which an agent's session is closed. A proxy may keep the connection of a dead agent open.
  static let sessionSilence: Interval = .minutes(5)
}

extension SessionWire {
  /// Whether an attachment's last message has added to the waiting bytes beyond a bound. `before`: `queuedBytes` without it.
  func isOverfull(on attachment: UInt64, since before: Int) -> Bool {
    queuedBytes > before && queuedBytes(of: attachment) > QueueStreams.mostQueuedBytes
  }
}

/// The serving end of a session's frames, for an agent or for another node.
final class SessionServer {
  private let call: GrpcCall
  private let loop: EventLoop
  private let wire: SessionWire
  private var highestAttachment: UInt64 = 0

  init(_ call: GrpcCall) {
    self.call = call
    loop = call.loop
    wire = SessionWire { call.send($0) }
    wire.defersAcks = true
  }

  var payloadBytes: PayloadBytes {
    PayloadBytes(arriving: call.bufferedBytes + wire.partialBytes, leaving: unsentBytes)
  }

  var unsentBytes: Int { call.queuedBytes + wire.queuedBytes }

  /// The other end's large payloads wait for `sendOwedAck`.
  var owesAck: Bool { wire.owesAck }
  func sendOwedAck() { wire.sendOwedAck() }

  /// Follows the handling of a received frame.
  func releaseMessage() { wire.releaseMessage() }

  /// Answers a PING before it returns it. Throws the fault that ends the session.
  func receive(_ frame: UnsafeRawBufferPointer) throws(Fault) -> SessionWire.Event? {
    guard call.queuedBytes < NodeLimits.sessionUnreadBytes else { throw Fault(.stalled) }
    let event = try unsafe wire.receive(frame, at: loop.now.monotonic)
    if case .ping(let stamp) = unsafe event { wire.pong(stamp: stamp) }
    return unsafe event
  }

  /// Returns whether a message for an unknown attachment opens one beside `count` others. A lower number has ended.
  func admit(_ attachment: UInt64, beside count: Int) -> Bool {
    guard attachment > highestAttachment else { return false }
    highestAttachment = attachment
    if count < NodeLimits.sessionAttachments { return true }
    let reason =
      "a session has at most \(NodeLimits.sessionAttachments) attachments, one for each skill and lane: "
      + "spread the skills over several agents"
    finish(attachment, Fault(.quotaExceeded, reason))
    return false
  }

  /// False: the attachment must end, as its client has too much left to read.
  func send(_ response: QueueResponse, on attachment: UInt64, toWorker: Bool) -> Bool {
    withinBounds(of: attachment) {
      wire.send(response, on: attachment, toWorker: toWorker, at: loop.now.monotonic)
    }
  }

  func send(_ response: UnsafeRawBufferPointer, on attachment: UInt64, toWorker: Bool) -> Bool {
    withinBounds(of: attachment) {
      unsafe wire.send(
        response: response, on: attachment, toWorker: toWorker, at: loop.now.monotonic)
    }
  }

  private func withinBounds(of attachment: UInt64, send: () -> Void) -> Bool {
    guard call.queuedBytes < NodeLimits.sessionUnreadBytes else { return false }
    let before: Int = wire.queuedBytes
    send()
    return !wire.isOverfull(on: attachment, since: before)
  }

  func finish(_ attachment: UInt64, _ fault: Fault, discarding: Bool = false) {
    call.noteTooLarge(fault)
    let code: String = fault.code.rawValue
    // A fault may quote the client's input.
    let reason = "\(code): \(fault)".utf8.prefix(Limits.grpcMessageBytes)
    wire.finish(
      attachment, status: UInt32(fault.code.grpc.rawValue), code: code,
      reason: String(decoding: reason, as: UTF8.self),
      // The client repeats its requests on a new attachment, and its leases must not wait for large pieces until then.
      discarding: discarding || fault.code.grpc == .unavailable)
  }

  func finish(_ attachment: UInt64, asUnavailable reason: String) {
    let status = UInt32(GrpcStatus.unavailable.rawValue)
    wire.finish(attachment, status: status, code: "", reason: reason, discarding: true)
  }

  func close() { wire.close() }
}
