internal import AgentBase
internal import Base
internal import Grpc
internal import Http
internal import Loop
internal import RelayAccess
internal import WebSocket
internal import WebSocketWire

/// One gRPC call on a WebSocket: its queue, its credit and its messages.
final class SocketCall: HostStream {
  private enum Output { case open, ending, ended }

  /// The memory of a queue at which the socket is closed, and what a message needs beside its bytes. A session's own window
  /// keeps its queue far shorter, unless the node provokes answers and gives no credit for them.
  private static let mostQueuedBytes: Int = 128 << 20
  private static let messageOverheadBytes: Int = 64

  /// 0 until the call starts.
  var id: UInt32 = 0
  /// The call waits in its table for a turn to write.
  var isScheduled: Bool = false
  /// nil once the socket no longer carries the call.
  private var table: CallTable?
  private var receiver: (any RpcReceiver)?
  /// The encoded fields, until they are written.
  private var headers: [UInt8]?
  private var queue = FrameRing()
  private var output: Output = .open
  private var window = FlowWindow(credit: EnvelopeLimits.callWindowBytes)
  private var deframer = Deframer()
  /// Received bytes whose credit waits for the receiver.
  private var unconsumed: Int = 0
  private var isPaused: Bool = false
  private var isDelivering: Bool = false
  /// nil until the node has ended the call.
  private var trailers: [(name: String, value: String)]?

  init(_ headers: [UInt8], _ receiver: any RpcReceiver, in table: CallTable) {
    self.headers = headers
    self.receiver = receiver
    self.table = table
  }

  // MARK: output

  var hasData: Bool { queue.bytes > 0 }

  func send(_ frame: Bytes) {
    guard output == .open else { return }
    queue.push(frame)
    if queue.bytes + queue.count * Self.messageOverheadBytes > Self.mostQueuedBytes {
      table?.isClogged = true
    }
    table?.schedule(self)
  }

  func halfClose() {
    guard output == .open else { return }
    output = .ending
    table?.schedule(self)
  }

  func receiveCredit(_ count: UInt32) {
    window.grant(count)
    if hasData { table?.schedule(self) }
  }

  /// Writes what is due, with one envelope of data at most. Returns the bytes of that data.
  func write(atMost credit: Int, with writer: inout FrameWriter, to buffer: inout OutputBuffer)
    -> Int
  {
    if let fields = headers.take() {
      writer.write(CallEnvelope(.headers, call: id), count: fields.count, to: &buffer) {
        $0.copyBytes(from: fields)
      }
    }
    let count: Int = min(min(queue.bytes, EnvelopeLimits.bodyBytes), min(window.credit, credit))
    if count > 0 {
      window.credit -= count
      writer.write(CallEnvelope(.data, call: id), count: count, to: &buffer) {
        queue.drain(count, into: $0.baseAddress!)
      }
    }
    if output == .ending, !hasData {
      output = .ended
      writer.write(CallEnvelope(.end, call: id), to: &buffer)
    }
    return count
  }

  // MARK: input

  func pauseReading() { isPaused = true }

  func resumeReading() {
    isPaused = false
    if !isDelivering { deliver() }
  }

  func trailer(_ name: String) -> String? { trailers?.first { $0.name == name }?.value }

  func receiveData(_ bytes: UnsafeRawBufferPointer) throws(WebSocketFault) {
    unconsumed += bytes.count
    if unconsumed > EnvelopeLimits.callWindowBytes { throw .beyondCredit }
    deliver(bytes)
  }

  func receiveTrailers(_ fields: [(name: String, value: String)]) {
    trailers = fields
    detach()
    deliver()
  }

  private func deliver(
    _ bytes: UnsafeRawBufferPointer = UnsafeRawBufferPointer(start: nil, count: 0)
  ) {
    var input: UnsafeRawBufferPointer = bytes
    isDelivering = true
    defer { isDelivering = false }
    while let receiver {
      if isPaused { return deframer.stash(input) }
      switch deframer.next(&input, limit: Limits.messageBytes) {
      case .message(let message): receiver.receiveMessage(message)
      case .needsMore: return trailers == nil ? returnCredit() : reportStatus()
      case .tooLarge(let length):
        abort(CallEnding(largeAnswer: .largeMessage(length, limit: Limits.messageBytes)))
      case .compressed: abort(.compressed)
      case .malformed: abort(.malformed)
      }
    }
  }

  /// A part of a message counts too, as a message may be larger than the window.
  private func returnCredit() {
    guard let credit = window.consume(exchange(&unconsumed, with: 0)) else { return }
    table?.send(CallEnvelope(.window, call: id, number: credit))
  }

  // MARK: ending

  private func reportStatus() {
    let ending: CallEnding = deframer.bufferedBytes > 0 ? .cutOff : CallEnding { trailer($0) }
    end(RpcEnd(ending, code: trailer("posthouse-code")))
  }

  func cancel() {
    receiver = nil
    if id > 0 { table?.send(CallEnvelope(.reset, call: id, number: StreamError.cancel.code)) }
    detach()
  }

  private func abort(_ ending: CallEnding) {
    let last: (any RpcReceiver)? = receiver
    cancel()
    last?.receiveEnd(RpcEnd(ending))
  }

  func end(_ end: RpcEnd) {
    detach()
    if let receiver = receiver.take() { receiver.receiveEnd(end) }
  }

  private func detach() {
    output = .ended
    queue.removeAll()
    table.take()?.remove(self)
  }
}

extension RpcEnd {
  init(_ ending: CallEnding, code: String? = nil) {
    self.init(ending.status, ending.message, code: code, reason: ending.reason)
  }
}
