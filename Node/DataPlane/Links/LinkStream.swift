import Grpc
import Http
import LinkMail
import NodeCore

/// One connection of a link, whichever end opened it: frames in and out. On loop 0.
final class LinkStream: GrpcHandler, GrpcClientHandler {
  @safe private unowned(unsafe) let host: LinkHost
  /// The host holds its links for as long as it lives.
  let link: NodeLink
  private var served: GrpcCall?
  private var made: GrpcClientCall?
  /// Frames may leave: the other end has answered.
  private(set) var isOpen = false
  private(set) var lastHeard: Instant
  private(set) var lastSaid: Instant
  /// The bytes that had arrived at `lastHeard`.
  private var heardBytes: Int = 0
  /// Mail that waits until the connection has taken what was sent: it is not encoded before.
  private var backlog: [(sequence: UInt64, mail: LinkMail)] = []
  private var head = 0
  /// Mail of this turn; it leaves at the turn's end, or when a frame is full.
  private var batch = LinkBatch()

  init(_ host: LinkHost, _ link: NodeLink, serving call: GrpcCall? = nil) {
    self.host = host
    self.link = link
    served = call
    isOpen = call != nil
    lastHeard = host.loop.now.monotonic
    lastSaid = lastHeard
  }

  /// The call of the end that connects.
  func calls(_ call: GrpcClientCall) { made = call }

  /// This node stood still: the silence was its own.
  func excuseSilence() { lastHeard = host.loop.now.monotonic }

  /// Counts the bytes of an incomplete frame as a sign of life.
  func noteArrivals() {
    let count: Int = call?.receivedBytes ?? heardBytes
    if exchange(&heardBytes, with: count) != count { lastHeard = host.loop.now.monotonic }
  }

  private var call: GrpcStream? { served ?? made }

  /// The bytes of mail that can leave without a wait; unlimited unless the connection is slow.
  var freeBytes: Int {
    guard let call, call.isOpen, let socket = call.session?.connection, socket.isSlow else {
      return .max
    }
    return socket.outputLimit - call.queuedBytes - batch.bytes
  }

  /// Bytes sent and not yet on the socket.
  var queuedBytes: Int { served?.queuedBytes ?? made?.queuedBytes ?? 0 }
  /// The connection, at the end that was called.
  var connection: Connection? { served?.connection }
  /// Messages that wait to be sent.
  var waiting: Int { backlog.count - head }

  // MARK: out

  func send(_ frame: LinkFrame) {
    flush()
    send(frame.encoded(&host.writer))
  }

  private func send(_ bytes: Bytes) {
    link.traffic.framesSent &+= 1
    link.traffic.bytesSent &+= bytes.count
    lastSaid = host.loop.now.monotonic
    if let served { served.send(bytes) } else { made?.send(bytes) }
  }

  func send(sequence: UInt64, _ mail: LinkMail) {
    if waiting > 0 || queuedBytes + batch.bytes > Limits.linkOutputBytes {
      backlog.append((sequence, mail))
    } else {
      put(sequence, mail)
    }
  }

  private func put(_ sequence: UInt64, _ mail: LinkMail) {
    guard link.version >= 2 else { return send(.mail(sequence: sequence, mail)) }
    if !batch.hasFreeSpace(for: sequence, bytes: mail.cost) { flush() }
    batch.append(sequence: sequence, mail)
  }

  /// Sends the mail gathered so far.
  func flush() { if !batch.isEmpty { send(batch.take()) } }

  private func sendOn() {
    while head < backlog.count, queuedBytes + batch.bytes <= Limits.linkOutputBytes {
      let next = backlog[head]
      head += 1
      put(next.sequence, next.mail)
    }
    flush()
    if head == backlog.count {
      if head > 0 { backlog.removeAll(keepingCapacity: head <= 1_024) }
      head = 0
    } else if head >= 1_024, head * 2 >= backlog.count {
      backlog.removeFirst(head)
      head = 0
    }
  }

  /// Ends the connection; nothing more is heard of it.
  func close() {
    isOpen = false
    backlog = []
    head = 0
    batch.removeAll()
    let call = served
    let client = made
    served = nil
    made = nil
    call?.cancel()
    client?.cancel()
  }

  // MARK: in

  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcCall) {
    unsafe receive(bytes)
  }
  func receiveMessage(_ bytes: UnsafeRawBufferPointer, on call: GrpcClientCall) {
    unsafe receive(bytes)
  }

  private func receive(_ bytes: UnsafeRawBufferPointer) {
    lastHeard = host.loop.now.monotonic
    heardBytes = call?.receivedBytes ?? 0
    unsafe host.receive(bytes, on: self)
  }

  func receiveHeaders(on call: GrpcClientCall) {
    guard made != nil else { return }
    isOpen = true
    lastHeard = host.loop.now.monotonic
    host.receiveConnected(self)
  }

  func receiveHalfClose(on call: GrpcCall) { call.finish(.ok) }

  func receiveClosed(on call: GrpcCall) {
    guard served != nil else { return }
    let why = call.closeReason
    served = nil
    isOpen = false
    host.receiveDisconnected(self, why)
  }

  func receiveStatus(_ status: GrpcStatus, _ message: String, on call: GrpcClientCall) {
    guard made != nil else { return }
    made = nil
    isOpen = false
    host.receiveDisconnected(self, message.isEmpty ? "\(status)" : message)
  }

  func receiveDrained(_ bytes: Int, on call: GrpcCall) { refill() }
  func receiveDrained(_ bytes: Int, on call: GrpcClientCall) { refill() }

  private func refill() {
    if waiting > 0 { sendOn() }
    host.takeTurns(on: link)
  }

  /// Agents' streams may be waited for; this one ends with its node.
  var owesAnswer: Bool { false }
}
