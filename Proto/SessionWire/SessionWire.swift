package import Base
package import ChannelMessages
import Codec

/// One end of a session: at an agent, at its node, or between two nodes (docs/specification/session.md).
///
/// The wire has no timer, and no state for an attachment without waiting messages. Its user knows which attachments exist,
/// sends nothing on one that has ended, and bounds `queuedBytes`. Times are monotonic.
package final class SessionWire {
  @unsafe package enum Event {
    /// A whole request or response. The bytes are valid as long as the received frame, and until the next `receive`.
    case message(attachment: UInt64, UnsafeRawBufferPointer)
    /// The other end has ended an attachment. The wire has dropped its waiting messages.
    indirect case detach(SessionFrame)
    case ping(stamp: UInt64)
    case pong(stamp: UInt64)
  }

  private let sender: FrameSender
  private var reassembly = Reassembly()
  /// The count for the next ACK.
  private var received: UInt64 = 0
  /// Large payloads get no ACK until `sendOwedAck`. That stops them at the other end, whose other messages go on.
  package var defersAcks: Bool = false
  package private(set) var owesAck: Bool = false

  /// `write` gets each frame with its gRPC prefix, and must not call the wire.
  package init(write: @escaping (Bytes) -> Void) { sender = FrameSender(output: write) }

  /// The bytes of the messages that wait for the window, with `SessionLimits.messageCost` for each.
  package var queuedBytes: Int { sender.queuedBytes }
  package func queuedBytes(of attachment: UInt64) -> Int { sender.queuedBytes(of: attachment) }

  /// The bytes of the other end's incomplete transfers.
  package var partialBytes: Int { reassembly.bytes }

  package func sendOwedAck() {
    guard exchange(&owesAck, with: false) else { return }
    sender.write(SessionFrame(kind: .ack, bytes: received).framed())
  }

  /// Frees the bytes of the last `message`, which otherwise stay until the next frame.
  package func releaseMessage() { reassembly.releaseCompleted() }

  /// Drops all waiting messages, and releases `write`.
  package func close() {
    sender.close()
    reassembly.discardAll()
  }

  // MARK: the client's end

  package func send(_ request: QueueRequest, on attachment: UInt64, at now: Instant) {
    sender.send(size: request.encodedSize, MessageOrder(request), on: attachment, at: now) {
      request.encode(into: &$0)
    }
  }

  /// `request`: encoded, without a prefix, and of at most `SessionLimits.messageBytes`.
  package func send(request: UnsafeRawBufferPointer, on attachment: UInt64, at now: Instant) {
    let order: MessageOrder = (try? unsafe MessageOrder(request: request)) ?? MessageOrder()
    sender.send(size: request.count, order, on: attachment, at: now) { unsafe $0.raw(request) }
  }

  /// Drops the waiting requests of a worker's lease that the queue has ended.
  package func withdraw(lease: UInt64, on attachment: UInt64) {
    sender.withdraw(lease: lease, on: attachment)
  }

  /// Ends an attachment at once, and drops its waiting requests.
  package func detach(_ attachment: UInt64) {
    sender.discard(attachment)
    sender.write(SessionFrame(kind: .detach, attachment: attachment).framed())
  }

  package func ping(stamp: UInt64) {
    sender.write(SessionFrame(kind: .ping, stamp: stamp).framed())
  }

  // MARK: the node's end

  package func send(
    _ response: QueueResponse, on attachment: UInt64, toWorker: Bool, at now: Instant
  ) {
    let order: MessageOrder = MessageOrder(response, toWorker: toWorker)
    sender.send(size: response.encodedSize, order, on: attachment, at: now) {
      response.encode(into: &$0)
    }
  }

  /// `response`: encoded, without a prefix.
  package func send(
    response: UnsafeRawBufferPointer, on attachment: UInt64, toWorker: Bool, at now: Instant
  ) {
    let order: MessageOrder =
      (try? unsafe MessageOrder(response: response, toWorker: toWorker)) ?? MessageOrder()
    sender.send(size: response.count, order, on: attachment, at: now) { unsafe $0.raw(response) }
  }

  /// Ends an attachment behind its waiting responses, or with `discarding` in their place.
  package func finish(
    _ attachment: UInt64, status: UInt32, code: String, reason: String, discarding: Bool = false
  ) {
    if discarding { sender.discard(attachment) }
    let farewell = SessionFrame(
      kind: .detach, attachment: attachment, status: status, code: code, reason: reason)
    sender.finish(attachment, with: farewell.framed())
  }

  package func pong(stamp: UInt64) {
    sender.write(SessionFrame(kind: .pong, stamp: stamp).framed())
  }

  // MARK: both ends

  /// Takes a frame without its prefix. Throws `bad_request` and `too_large`, after which the session must end.
  package func receive(_ frame: UnsafeRawBufferPointer, at now: Instant) throws(Fault) -> Event? {
    reassembly.releaseCompleted()
    guard let (header, range) = try? unsafe FrameHeader.read(frame) else { throw Self.malformed }
    guard header.kind == .message || header.kind == .fragment else {
      guard let control = try? unsafe SessionFrame(decoding: frame) else { throw Self.malformed }
      return try unsafe receive(control: control, at: now)
    }
    let data = unsafe UnsafeRawBufferPointer(rebasing: frame[range])
    guard header.attachment != 0 else { throw Fault(.badRequest, "attachments count from 1") }
    if header.transfer == 0 {
      if header.kind == .fragment { throw Fault(.badRequest, "a FRAGMENT requires a transfer") }
      return unsafe .message(attachment: header.attachment, data)
    }
    if !range.isEmpty {
      received += UInt64(range.count)
      // An ACK covers all earlier frames, so a small one cannot get its own while another is owed.
      let isLarge: Bool =
        owesAck || header.kind == .fragment || range.count > SessionLimits.smallBytes
      owesAck = true
      if !defersAcks || !isLarge { sendOwedAck() }
    }
    guard let whole = try unsafe reassembly.receive(header, data) else { return nil }
    return unsafe .message(attachment: header.attachment, whole)
  }

  private static var malformed: Fault { Fault(.badRequest, "not a SessionFrame") }

  private func receive(control frame: SessionFrame, at now: Instant) throws(Fault) -> Event? {
    switch frame.kind {
    case .ping: return unsafe .ping(stamp: frame.stamp)
    case .pong: return unsafe .pong(stamp: frame.stamp)
    case .detach:
      sender.discard(frame.attachment)
      reassembly.discard(frame.attachment)
      return unsafe .detach(frame)
    case .ack:
      try sender.receiveAck(frame.bytes, at: now)
      return nil
    default: return nil
    }
  }
}
