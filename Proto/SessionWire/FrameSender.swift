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
  /// The time of the latest message or ACK.
  private var now: Instant = .zero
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
    self.now = now
    let weight: Weight = order.weight(size: size)
    let leavesAtOnce: Bool =
      switch weight {
      case .control: backlogs[attachment] == nil
      case .small: backlogs[attachment] == nil && window.admitsSmall
      case .bulk: backlogs.isEmpty && window.isOpen && window.frameBytes(of: size) == size
      }
    if leavesAtOnce {
      let header = FrameHeader(
        kind: .message, attachment: attachment, transfer: countWhole(size, weight))
      return write(header.framed(count: size, encode))
    }
    let bytes = unsafe Bytes(count: size) { buffer in
      var writer = unsafe WireWriter(buffer)
      encode(&writer)
    }
    enqueue(WaitingMessage(bytes, order, on: attachment))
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
    self.now = now
    try window.receiveAck(count, at: now)
    fillWindow()
  }

  func close() {
    output = nil
    backlogs = [:]
    turns = Fifo()
    begun = []
    queuedBytes = 0
  }

  private func enqueue(_ message: WaitingMessage) {
    guard output != nil else { return }
    let backlog: Backlog = backlogs[message.attachment] ?? Backlog(of: message.attachment)
    backlogs[message.attachment] = backlog
    change(backlog) { backlog.append(message) }
    fillWindow()
  }

  /// Changes a backlog, and sends the messages that then need not wait.
  private func change(_ backlog: Backlog, _ body: () -> Void) {
    let before: Int = backlog.bytes
    body()
    while let message = backlog.nextUnpaced() {
      if message.weight == .small, backlog.deferredCount > 0 || !window.admitsSmall {
        backlog.deferToWindow(message)
        continue
      }
      message.transfer = countWhole(message.bytes.count, message.weight)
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

  private func fillWindow() {
    while window.isOpen, let backlog = turns.first {
      guard let message = backlog.firstPaced() else {
        invariant(backlog.isEmpty, "an attachment's messages wait for each other")
        turns.pop()
        continue
      }
      let size: Int = message.bytes.count
      let opensTransfer: Bool = message.transfer == 0 && window.frameBytes(of: size) < size
      if opensTransfer, begun.count == SessionLimits.openTransfers {
        sendFrame(of: begun[0])
        continue
      }
      backlog.endTurn()
      turns.pop()
      turns.append(backlog)
      sendFrame(of: message)
    }
  }

  private func sendFrame(of message: WaitingMessage) {
    let remaining: Int = message.bytes.count - message.offset
    let count: Int = window.frameBytes(of: remaining)
    if message.transfer == 0, count < remaining || window.needsMark(after: count, .bulk) {
      message.transfer = nextTransfer()
      begun.append(message)
    }
    window.noteSent(count, .bulk, isMarked: message.transfer != 0, at: now)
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

  /// Counts a message that leaves in one frame. Returns its transfer number; 0: it needs no ACK.
  private func countWhole(_ size: Int, _ weight: Weight) -> UInt64 {
    if weight == .control { return 0 }
    let isMarked: Bool = window.needsMark(after: size, weight)
    window.noteSent(size, weight, isMarked: isMarked, at: now)
    return isMarked ? nextTransfer() : 0
  }

  private func nextTransfer() -> UInt64 {
    lastTransfer += 1
    return lastTransfer
  }
}
