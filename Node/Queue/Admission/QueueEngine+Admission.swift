import Base
import CallRules
import ChannelMessages
import Rights

// The limits that a new call, and each further piece, has to meet.
extension QueueEngine {
  /// The memory of another tenant's calls from which that tenant is refused first, so that it cannot lock the owner out.
  private static let guestBytesWhileShort = 2 << 20
  /// The pieces to which a request or a result may grow while the tenant has no memory left.
  private static let piecesWhileExhausted: UInt32 = 16_384

  /// A refusal with `overloaded`.
  struct Overload {
    let reason: String
    let retryAfter: Interval
    /// The skill's owner has set the limit, so `queue show` counts the refusal.
    let isChosen: Bool
  }

  /// Checks a new call against all limits, and changes nothing.
  func overload(
    for request: Submission, from id: UInt64, _ caller: QueueClient, at now: Now
  )
    throws(Fault) -> Overload?
  {
    try admit(request, of: caller)
    if lacksMemory(for: caller) {
      let reason = "the calls to tenant \(name.tenant) fill its share of the node's memory"
      return Overload(reason: reason, retryAfter: .seconds(1), isChosen: false)
    }
    if isBacklogFull(for: request, of: caller) {
      let allowance: Int = backlogAllowance(
        for: makeRow(request, from: id, time: now.unixMilliseconds), at: now)
      if isBacklogFull(for: request, of: caller, allowance: allowance) {
        return fullBacklog(for: request, at: now)
      }
    }
    if let rule = clients[id]?.ratedRule,
      let delay = scheduler.limits.callerRates.delay(under: rule, at: now.monotonic)
    {
      let reason: String =
        "\(rule.who) has reached the rate that the policy of \(name.tenant) allows"
      return Overload(reason: reason, retryAfter: delay, isChosen: true)
    }
    try requireSpace()
    return nil
  }

  /// Whether a submission has to wait until its caller has seen an earlier refusal in its group. A further refusal need not wait.
  func awaitsRefusal(_ request: QueueRequest, from id: UInt64, at now: Now) -> Bool {
    guard request.grouped, let client = clients[id], client.refusals.holds(group: request.affinity),
      !heldRequests.hasEnded(id), case .submit(let submission, _) = try? CallerMessage(request),
      submission.piece.index == 0
    else { return false }
    dispatch(at: now)
    do throws(Fault) {
      return try overload(for: submission, from: id, client.identity, at: now) == nil
    } catch {
      return false
    }
  }

  /// Refuses a submission that could not wait in that way, as its stream has ended.
  func disorder(of request: Submission, from id: UInt64) -> Overload? {
    guard request.isGrouped, clients[id]?.refusals.holds(group: request.affinity) == true else {
      return nil
    }
    let reason: String = "an earlier call of the group has been refused"
    return Overload(reason: reason, retryAfter: .milliseconds(100), isChosen: false)
  }

  private var backlog: Backlog {
    Backlog(tenant: name.tenant, table: table, scheduler: scheduler, lines: lines)
  }

  func lacksMemory(for caller: QueueClient) -> Bool {
    guard memory == .short else { return memory == .exhausted }
    return table.guestBytes[accountName(of: caller.tenant)] ?? 0 >= Self.guestBytesWhileShort
  }

  /// Whether a lane sends the call with this first piece to the main queue, whose node may have what this one lacks.
  func diverts(_ piece: QueuePiece, of caller: QueueClient) -> Bool {
    if isClosedLane { return true }
    // A longer request was on its way when the lane closed, and may be too large to be sent again.
    return piece.last && intake != .open || diskSpace != .enough || lacksMemory(for: caller)
  }

  func isBacklogFull(for request: Submission, of caller: QueueClient?, allowance: Int = 0)
    -> Bool
  {
    let limit: Int = Int(table.config.maxWaiting) + allowance
    return table.config.maxWaiting > 0 && table.openCount >= limit
      && backlog.count(against: request, of: caller) >= limit
  }

  private func fullBacklog(for request: Submission, at now: Now) -> Overload {
    let slots = scheduler.workers.healthy(at: now.monotonic).reduce(0) {
      $0 + $1.slots + $1.busyElsewhere
    }
    let time = scheduler.limits.retryTime(
      backlog: backlog.count(against: request, of: nil), slots: slots,
      runTime: scheduler.runTimes.mean,
      at: now.monotonic)
    return Overload(
      reason: "the skill's backlog is full (max_waiting)", retryAfter: time, isChosen: true)
  }

  func sendOverloaded(
    _ tag: UInt64, _ reason: String, retryAfter time: Interval, to id: UInt64, frees: Int = 0
  ) {
    let tenths = (time.nanoseconds + 99_999_999) / 100_000_000
    let response = QueueResponse(
      kind: .ended, tag: tag, code: "overloaded",
      reason: "\(reason): try again in \(tenths / 10).\(tenths % 10) s",
      retryAfterMs: UInt32(clamping: tenths * 100))
    emit(.send(response, to: id), frees: frees)
  }

  private func admit(_ request: Submission, of caller: QueueClient) throws(Fault) {
    if isLane,
      request.isKeyed || request.isGrouped || request.affinity != 0 || request.delayMilliseconds > 0
    {
      throw Fault(.badRequest, "a call with a key, a group or a delay must use the main queue")
    }
    guard table.config.keys.contains(where: { $0.id == request.keyID }) else {
      throw Fault(.conflict, "the key that the call is sealed to has been replaced: call again")
    }
    if isFull {
      throw Fault(.quotaExceeded, "tenant \(name.tenant) has reached its limit of stored bytes")
    }
    let share =
      caller.tenant == name.tenant
      ? 0 : table.sums.usage[accountName(of: caller.tenant)]?.openCalls ?? 0
    guard table.openCount < Limits.queueCalls, share < Limits.queueCalls / 4 else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it has \(table.openCount) open calls")
    }
    guard table.pages.count < PageTable.mostPages else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it stores \(table.count) calls")
    }
  }

  /// Checks that a call with so many bytes on the piece's side may grow by it.
  func admit(_ piece: QueuePiece, bytes: Int, of tenant: String) throws(Fault) {
    guard bytes + piece.cost <= Limits.queueCallBytes else {
      throw Fault(
        .tooLarge, "a request, and a result, have at most \(Limits.queueCallBytes >> 20) MiB")
    }
    guard memory != .exhausted || piece.index < Self.piecesWhileExhausted else {
      throw Fault(
        .quotaExceeded,
        "the call has \(piece.index) pieces, and tenant \(name.tenant) has no memory left for more")
    }
    let share = tenant == name.tenant ? 0 : table.sums.usage[accountName(of: tenant)]?.bytes ?? 0
    guard table.usedBytes < Limits.queueBytes, share < Limits.queueBytes / 4 else {
      throw Fault(.quotaExceeded, "queue \(name) is full: it has \(table.usedBytes >> 20) MiB")
    }
  }

  func requireSpace() throws(Fault) {
    guard diskSpace == .enough else {
      throw Fault(
        .diskFull,
        "the node of queue \(name) stores no new calls: it is below disk.min_free, "
          + "or tenant \(name.tenant) is above its share of the filling disk")
    }
  }
}
