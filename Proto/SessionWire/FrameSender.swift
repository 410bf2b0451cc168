import Base
import ChannelMessages
import Codec

/// Turns messages into frames. Attachments take turns under the window, one frame each, as do the calls of an attachment.
final class FrameSender {
  /// nil: the session is closed.
  private var output: ((Bytes) -> Void)?
  private var window = SendWindow()
  /// No backlog is empty.
  private var backlogs: [UInt64: Backlog] = [:]
  /// May hold backlogs that have become empty.
  private var turns = Fifo<Backlog>()
  /// The messages of which some fragments have left, oldest first.
  private var begun: [WaitingMessage] = []
  private var lastTransfer: UInt64 = 0
  /// The sum of the backlogs' bytes.
  private(set) var queuedBytes: Int = 0

  init(output: @escaping (Bytes) -> Void) { self.output = output }

  func queuedBytes(of attachment: UInt64) -> Int { backlogs[attachment]?.bytes ?? 0 }

  func write(_ frame: Bytes) { output?(frame) }

  /// `encode` writes the message's `size` bytes.
  @inline(__always) func send(
    size: Int, _ order: MessageOrder, on attachment: UInt64, at now: Instant,
    _ encode: (inout WireWriter) -> Void
  ) {
    var header = FrameHeader(kind: .message, attachment: attachment)
    if !order.isPaced(size: size) {
      if backlogs[attachment] == nil { return write(header.framed(count: size, encode)) }
    } else if backlogs.isEmpty, window.isOpen, window.frameBytes(of: size) == size {
      if window.needsMark(after: size) { header.transfer = nextTransfer() }
      window.noteSent(size, isMarked: header.transfer != 0, at: now)
      return write(header.framed(count: size, encode))
    }
    let bytes = unsafe Bytes(count: size) { buffer in
      var writer = unsafe WireWriter(buffer)
      encode(&writer)
    }
    enqueue(WaitingMessage(bytes, order, on: attachment), at: now)
  }

  /// Sends a DETACH behind the attachment's messages.
  func finish(_ attachment: UInt64, with farewell: Bytes) {
    if let backlog = backlogs[attachment] { backlog.farewell = farewell } else { write(farewell) }
  }

  func withdraw(lease: UInt64, on attachment: UInt64) {
    guard let backlog = backlogs[attachment] else { return }
    change(backlog) { backlog.withdraw(call: lease, tag: lease) }
  }

  func discard(_ attachment: UInt64) {
    guard let backlog = backlogs[attachment] else { return }
    abandonTransfers { $0.attachment == attachment }
    backlog.removeAll()
    forget(backlog)
  }

  func receiveAck(_ count: UInt64, at now: Instant) throws(Fault) {
    try window.receiveAck(count, at: now)
    fillWindow(at: now)
  }

  func close() {
    output = nil
    backlogs = [:]
    turns = Fifo()
    begun = []
    queuedBytes = 0
  }

  private func enqueue(_ message: WaitingMessage, at now: Instant) {
    guard output != nil else { return }
    let backlog: Backlog = backlogs[message.attachment] ?? Backlog(of: message.attachment)
    backlogs[message.attachment] = backlog
    change(backlog) { backlog.append(message) }
    fillWindow(at: now)
  }

  /// Changes a backlog, and sends the messages that then need not wait.
  private func change(_ backlog: Backlog, _ body: () -> Void) {
    let before: Int = backlog.bytes
    body()
    while let message = backlog.nextUnpaced() {
      write(message.bytes.count, of: message, as: .message)
      backlog.remove(message)
    }
    queuedBytes += backlog.bytes - before
    abandonTransfers { $0.state == .gone }
    if backlog.isEmpty {
      forget(backlog)
      if let farewell = backlog.farewell { write(farewell) }
    } else if !exchange(&backlog.hasTurn, with: true) {
      turns.append(backlog)
    }
  }

  private func forget(_ backlog: Backlog) {
    backlogs[backlog.attachment] = nil
    queuedBytes -= backlog.bytes
    if turns.count > 2 * backlogs.count { turns = Fifo(turns.filter { !$0.isEmpty }) }
  }

  private func fillWindow(at now: Instant) {
    while window.isOpen, let backlog = turns.first {
      guard let message = backlog.firstPaced() else {
        invariant(backlog.isEmpty, "an attachment's messages wait for each other")
        turns.pop()
        continue
      }
      let size: Int = message.bytes.count
      let opensTransfer: Bool = message.transfer == 0 && window.frameBytes(of: size) < size
      if opensTransfer, begun.count == SessionLimits.openTransfers {
        sendFrame(of: begun[0], at: now)
        continue
      }
      backlog.endTurn()
      turns.pop()
      turns.append(backlog)
      sendFrame(of: message, at: now)
    }
  }

  private func sendFrame(of message: WaitingMessage, at now: Instant) {
    let remaining: Int = message.bytes.count - message.offset
    let count: Int = window.frameBytes(of: remaining)
    if message.transfer == 0, count < remaining || window.needsMark(after: count) {
      message.transfer = nextTransfer()
      begun.append(message)
    }
    window.noteSent(count, isMarked: message.transfer != 0, at: now)
    write(count, of: message, as: count < remaining ? .fragment : .message)
    guard count == remaining, let backlog = backlogs[message.attachment] else { return }
    begun.removeAll { $0 === message }
    change(backlog) { backlog.remove(message) }
  }

  /// A last fragment without data tells the receiver to drop the transfer.
  private func abandonTransfers(where isMeant: (WaitingMessage) -> Bool) {
    for message in begun where isMeant(message) {
      let last = SessionFrame(
        kind: .message, attachment: message.attachment, transfer: message.transfer)
      write(last.framed())
    }
    begun.removeAll(where: isMeant)
  }

  private func write(_ count: Int, of message: WaitingMessage, as kind: SessionFrameKind) {
    let header = FrameHeader(kind: kind, attachment: message.attachment, transfer: message.transfer)
    let range: Range<Int> = message.offset..<message.offset + count
    message.offset = range.upperBound
    let frame: Bytes = unsafe message.bytes.withUnsafeBytes { bytes in
      header.framed(count: count) { unsafe $0.raw(UnsafeRawBufferPointer(rebasing: bytes[range])) }
    }
    write(frame)
  }

  private func nextTransfer() -> UInt64 {
    lastTransfer += 1
    return lastTransfer
  }
}
