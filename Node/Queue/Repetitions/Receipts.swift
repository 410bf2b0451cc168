import Base
import ChannelMessages

// A caller repeats each request whose answer it has not seen. The repetition must get the first outcome, even if the call has
// been deleted or replaced since. So the call's row has a *receipt* for each such request, and the row lasts as long as its
// receipts do. A submission needs its receipt until its caller has finished with it, or until its deadline has passed.

extension QueueCall {
  fileprivate static let replacedReason: String =
    "the call has ended, and another call has taken its idempotency key"

  func receipt(_ tag: UInt64) -> QueueReceipt? { receipts.first { $0.tag == tag } }

  /// Whether a request with this tag finds the call.
  func isVisible(to tag: UInt64) -> Bool { !isDeleted || submission == tag || receipt(tag) != nil }

  /// The error of a submission that cannot read this call's outcome; nil: it can.
  func error(for receipt: QueueReceipt) -> (code: String, reason: String)? {
    if receipt.code.isEmpty { return receipt.incomplete ? (code, reason) : nil }
    return (receipt.code, Self.replacedReason)
  }

  /// The row of a call that has left nothing but its error and its receipts.
  func tombstone(code: String, reason: String, untilUnixMs: Int64) -> QueueCall {
    var row: QueueCall = QueueCall(
      id: id, state: .failed, tenant: tenant, agent: agent, submission: submission, keyed: keyed,
      createdUnixMs: createdUnixMs, untilUnixMs: untilUnixMs, code: code, reason: reason)
    row.erased = true
    row.receipts = receipts
    row.firstDigest = firstDigestForSuccessor
    row.lastTurn = lastTurn
    row.revivals = revivals
    return row
  }
}

extension Call {
  /// Each entry of a call repeats its receipts, so further joins and cancellations get none.
  private static let mostReceipts: Int = 64

  /// The receipts of the requests that may still be repeated.
  func openReceipts(at now: Now) -> [QueueReceipt] {
    row.receipts.filter { $0.untilUnixMs > time(now) && !finishedTags.contains($0.tag) }
  }

  /// The error of the requests that have not read this call's outcome when another call takes its id.
  var replacementError: (code: String, reason: String) {
    // A worker's own error is sealed, and is gone with the call.
    let lost: String = row.isRefusedUnseen ? "conflict" : "call_lost"
    return (row.state == .done || row.code.isEmpty ? lost : row.code, QueueCall.replacedReason)
  }

  /// The receipts that a new call with this id takes over.
  func receiptsForSuccessor(at now: Now) -> [QueueReceipt] {
    openReceipts(at: now).map { receipt in
      var receipt: QueueReceipt = receipt
      if receipt.code.isEmpty { receipt.code = replacementError.code }
      return receipt
    }
  }

  /// Adds a receipt to the call's next row. Returns false if the row has it, needs none, or has no space for an optional one.
  /// `milliseconds`: for how long the caller may repeat the request.
  @discardableResult
  func addReceipt(
    _ tag: UInt64, lasting milliseconds: Int64, isOptional: Bool = false, to next: inout QueueCall,
    at now: Now
  ) -> Bool {
    let end: Int64 = time(now) + milliseconds + Limits.queueGraceSeconds * 1_000
    // Only an erasure takes a result before its retention ends.
    let isSafe: Bool =
      next.state == .done && next.outcome == .unspecified && next.untilUnixMs >= end
    if isSafe || next.receipt(tag) != nil { return false }
    var receipts: [QueueReceipt] = openReceipts(at: now)
    if receipts.count >= Self.mostReceipts {
      if isOptional { return false }
      receipts.removeLast()
    }
    next.receipts =
      receipts + [QueueReceipt(tag: tag, untilUnixMs: end, incomplete: row.state == .uploading)]
    return true
  }

  /// Adds the submission's receipt to the row with which the call ends, or is erased. Other calls wait for their callers anyway.
  func addOwnReceipt(to ended: inout QueueCall, at now: Now) {
    guard row.keyed || ended.state == .dead, !row.isLastTurn,
      !finishedTags.contains(row.submission)
    else { return }
    addReceipt(row.submission, lasting: row.untilUnixMs - time(now), to: &ended, at: now)
  }

  /// The caller will not repeat this submission. The log does not say so: a new owner may merely remember the call for longer.
  func noteFinished(_ tag: UInt64) {
    func isRelevant(_ tag: UInt64) -> Bool { tag == row.submission || row.receipt(tag) != nil }
    guard row.keyed || row.state == .dead, isRelevant(tag) else { return }
    finishedTags = finishedTags.filter { $0 != tag && isRelevant($0) } + [tag]
  }
}

extension QueueEngine {
  /// Stores the receipt of a request that has taken effect on a keyed call.
  func storeReceipt(_ tag: UInt64, lasting milliseconds: Int64, of call: Call, at now: Now) {
    var row: QueueCall = call.row
    guard row.keyed, diskSpace != .critical,
      call.addReceipt(tag, lasting: milliseconds, isOptional: true, to: &row, at: now)
    else { return }
    write(QueueEntry(call: row), at: now)
    lines.update(call)
  }

  /// Deletes a call that has ended, and that nobody reads. `purgeReason` nil: its retention is over.
  ///
  /// A caller that is cut off for a moment still gets the outcome. After that, only a tombstone stays.
  func delete(_ call: Call, purgeReason: String? = nil, at now: Now) {
    let receipts: [QueueReceipt] = call.openReceipts(at: now)
    var ends: [Int64] = receipts.map(\.untilUnixMs)
    // An erasure, and the next call with this id, have to find the last turn.
    if call.row.keyed, table.storesLastTurn(of: call.row) {
      ends.append(call.time(now) + Self.tombstoneMilliseconds)
    }
    guard let end = ends.max() else { return remove(call, at: now) }
    var row: QueueCall = call.row
    if let purgeReason {
      row = row.tombstone(code: "cancelled", reason: purgeReason, untilUnixMs: end)
    } else if row.state == .done, row.isDeleted {
      let reason: String = "the call has ended, and its result has expired (keep)"
      row = row.tombstone(code: "call_lost", reason: reason, untilUnixMs: end)
    } else if row.isDeleted {
      row = row.tombstone(code: row.code, reason: row.reason, untilUnixMs: end)
    } else {
      row.expired = true
      row.retainsRequest = false
      if row.state == .dead { row.state = .failed }
      row.untilUnixMs = min(end, call.time(now) + Limits.queueGraceSeconds * 1_000)
    }
    row.receipts = receipts
    write(row, at: now)
  }
}
