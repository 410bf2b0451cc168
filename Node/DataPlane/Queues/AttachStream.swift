import ChannelMessages
package import Grpc
import Http
import NodeCore

/// `posthouse.v1.QueueService/Attach`: a stream that is one attachment, and so pauses and ends with it.
package final class AttachStream: QueueSession, GrpcHandler {
  private var attachment: QueueAttachment?

  package override func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    guard call.isOpen, !call.isFinished else { return }
    if attachment == nil { attachment = QueueAttachment(number: 1, of: self) }
    unsafe attachment?.receive(bytes)
    if bytes.count + heldBytes >= PayloadMeter.stepBytes { meterPayloads(hasReceived: true) }
  }

  override func send(_ response: QueueResponse, on attachment: QueueAttachment) -> Bool {
    send(frame: response.framed())
  }

  override func send(_ response: UnsafeRawBufferPointer, on attachment: QueueAttachment) -> Bool {
    send(frame: unsafe framed(response))
  }

  private func send(frame: Bytes) -> Bool {
    guard call.queuedBytes < QueueStreams.mostQueuedBytes else { return false }
    call.send(frame)
    if call.queuedBytes >= PayloadMeter.stepBytes { meterPayloads() }
    return true
  }

  override func sendHeartbeat(on attachment: QueueAttachment) {
    if call.queuedBytes == 0 { super.sendHeartbeat(on: attachment) }
  }

  override func finish(_ attachment: QueueAttachment, _ fault: Fault, discarding: Bool) {
    end(fault, discarding: discarding)
  }

  override func finish(_ attachment: QueueAttachment, asUnavailable reason: String) {
    call.finish(.unavailable, reason)
  }

  override var canPause: Bool { true }

  override func setBlocked(_ isBlocked: Bool, by reason: Int) {
    if isBlocked { pause(by: reason) } else { resume(by: reason) }
  }

  override func closeAttachments() { attachment.take()?.close() }
}
