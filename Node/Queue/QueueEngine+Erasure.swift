import Base
import CallRules
import ChannelMessages

// An erased call leaves a tombstone. Without one, a caller that reconnects would take the call for lost, and submit it again.
extension QueueEngine {
  /// The least life of a tombstone. That of an open call lasts until the call's deadline.
  ///
  /// The tombstone keeps the submitter from sending the call again when it reconnects. Another process that was reading the
  /// result by its key, and was disconnected during the erasure, starts a new call.
  static let tombstoneMilliseconds: Int64 = 600_000
  private static let erasedReason: String = "the call has been erased"

  /// Answers a caller's ERASE.
  func receiveErase(
    of callID: [UInt8], _ request: RepeatableRequest, from id: UInt64, _ caller: QueueClient,
    at now: Now
  ) {
    let call: Call? = table.calls[callID].flatMap { caller.owns($0.row) ? $0 : nil }
    var wasFound: Bool = call?.row.receipt(request.tag) != nil
    if !wasFound, erase(callID, by: caller, at: now) {
      wasFound = true
      if let call { storeReceipt(request.tag, lasting: request.milliseconds, of: call, at: now) }
      emit(.erased(id: callID, by: caller))
    }
    let stage: QueueStage = wasFound ? .cancelled : .unspecified
    emit(.send(QueueResponse(kind: .status, tag: request.tag, stage: stage), to: id))
  }

  /// Carries out an owner's or an operator's erasure. Returns false if the call's page has to be read first.
  func eraseNextCall(at now: Now) -> Bool {
    guard let (id, token) = background.erasures.first, pageInWithLastTurn(id, at: now) else {
      return false
    }
    background.erasures.pop()
    let wasFound: Bool = erase(id, by: nil, at: now)
    emit(.changed(token: token, count: wasFound ? 1 : 0))
    return true
  }

  /// Returns whether the queue had the call or its history. The call must not be in a page.
  /// `caller` nil: the skill's owner or an operator asks.
  private func erase(_ id: [UInt8], by caller: QueueClient?, at now: Now) -> Bool {
    let call: Call? = table.calls[id]
    if let call, call.row.state == .route || caller?.owns(call.row) == false {
      return false
    }
    guard let call, !call.row.erased else {
      if let call { eraseLastTurn(of: call, at: now) }
      let hadHistory: Bool = history.erase(id, of: caller)
      // A deleted call's entries may still be in the log. A stranger's guess must not cost a pass over it.
      let isOwnTombstone: Bool = call != nil && call?.row.reason != Self.erasedReason
      if hadHistory || isOwnTombstone || caller == nil { requestScrub(at: now) }
      return hadHistory
    }
    requestScrub(at: now)
    let row: QueueCall = call.row
    if row.state.isOpen {
      fail(call, "cancelled", Self.erasedReason, keepsOutput: false, isRetryable: false, at: now)
    }
    eraseLastTurn(of: call, at: now)
    let end: Int64 = max(
      row.state.isOpen ? row.untilUnixMs : 0, call.time(now) + Self.tombstoneMilliseconds)
    var tombstone: QueueCall = call.row.tombstone(
      code: "cancelled", reason: Self.erasedReason, untilUnixMs: end)
    call.addOwnReceipt(to: &tombstone, at: now)
    write(tombstone, at: now)
    endReaders(of: call)
    _ = history.erase(id, of: nil)
    return true
  }

  /// The request is in the log before the tombstone, so that every later owner finishes the scrub.
  func requestScrub(at now: Now) {
    guard exists else { return }
    let isStored: Bool = compaction.scrub.isPending
    compaction.scrub.request()
    if !isStored { write(configEntry(table.config), at: now) }
  }

  /// Called once a second, before a round of compaction.
  func reviewScrub(at now: Now) {
    guard compaction.scrub.isPending else { return }
    compaction.scrub.review(table, at: now.monotonic)
    compaction.restingEnd = nil
    if !compaction.scrub.isPending { write(configEntry(table.config), at: now) }
  }
}
