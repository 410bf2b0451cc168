import Base
import ChannelMessages

/// Joins the fragments of the other end's transfers.
struct Reassembly {
  private final class Transfer {
    let header: FrameHeader
    var data: ByteWriter

    init(_ header: FrameHeader, capacity: Int) {
      self.header = header
      data = ByteWriter(capacity: capacity)
    }
  }

  /// At most `SessionLimits.openTransfers`.
  private var open: [Transfer] = []
  /// Owns the bytes of the last message that `receive` has returned.
  private var completed: Transfer?

  /// The bytes of the incomplete transfers.
  var bytes: Int { open.reduce(0) { $0 + $1.data.count } }

  /// Takes a frame with a transfer number. Returns the message that it completes, which is valid as long as `data`, and
  /// until the next `receive` or `releaseCompleted`. Throws `bad_request` and `too_large`.
  mutating func receive(_ header: FrameHeader, _ data: UnsafeRawBufferPointer) throws(Fault)
    -> UnsafeRawBufferPointer?
  {
    let isLast: Bool = header.kind == .message
    let known: Transfer? = open.first { $0.header.transfer == header.transfer }
    guard known == nil || known?.header.attachment == header.attachment else {
      throw Fault(.badRequest, "the fragments of a transfer name two attachments")
    }
    guard data.count <= SessionLimits.messageBytes - (known?.data.count ?? 0) else {
      throw Fault(.tooLarge, "a transfer has at most \(SessionLimits.messageBytes) bytes")
    }
    guard isLast else {
      let transfer: Transfer
      if let known { transfer = known } else { transfer = try begin(header, count: data.count) }
      unsafe transfer.data.append(data)
      return nil
    }
    open.removeAll { $0 === known }
    if data.count == 0 { return nil }
    guard let known else { return unsafe data }
    unsafe known.data.append(data)
    completed = known
    // SAFETY: `completed` keeps the buffer, and nothing is appended to it.
    return unsafe known.data.withUnsafeBytes { unsafe $0 }
  }

  mutating func releaseCompleted() { completed = nil }

  mutating func discard(_ attachment: UInt64) {
    open.removeAll { $0.header.attachment == attachment }
  }

  mutating func discardAll() { open = [] }

  private mutating func begin(_ header: FrameHeader, count: Int) throws(Fault) -> Transfer {
    guard open.count < SessionLimits.openTransfers else {
      throw Fault(
        .badRequest, "a session has at most \(SessionLimits.openTransfers) incomplete transfers")
    }
    let transfer = Transfer(header, capacity: min(4 * count, SessionLimits.messageBytes))
    open.append(transfer)
    return transfer
  }
}
