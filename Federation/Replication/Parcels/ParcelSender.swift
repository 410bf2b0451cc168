import Base

/// Sends parcels to one follower. Shares take equal turns, and within a share its lines do. A line's parcels go in order.
struct ParcelSender: Sendable {
  enum Share: Hashable {
    /// A tenant's writes. Everything else in their slots waits for them.
    case tenant(TenantID)
    /// The values that a tenant sends ahead. In one share with its writes, many clients would leave those almost no turns.
    case valuesAhead(of: TenantID)
    /// The writes of a slot without a loaded channel, such as those of accounts.
    case slot(UInt16)
    /// The replicas that catch up. `isUrgent`: requests wait for them.
    case catchUp(isUrgent: Bool)
  }

  struct Line: Hashable {
    let share: Share
    let slot: UInt16
    /// The client whose values are sent ahead; nil: the line has the slot's steps.
    var client: UInt64?
  }

  private struct Parcel {
    let data: ArraySlice<UInt8>
    let slot: UInt16
    /// `confirmed <= sent <= data.count`.
    var sent: Int = 0
    var confirmed: Int = 0
  }

  private struct Call {
    let number: UInt64
    let batch: ParcelBatch
    let bytes: Int
    /// The bytes in flight when the call left, its own included.
    let load: Int
    var sentAt: Instant
    /// Set after a failure, until the batch is sent again.
    var retryAt: Instant?
  }

  /// Fewer calls than a stream of calls accepts.
  private static let mostCalls: Int = 12
  /// The turns that fill a window.
  private static let turnsInWindow: Int = 8
  private static let retryPause: Interval = .milliseconds(Limits.replicationRetryMilliseconds)

  private var parcels: [UInt64: Parcel] = [:]
  /// Each key of `shares` is once in `turns`, and each key of `lines` once in its share. A line may name released parcels.
  private var turns = Fifo<Share>()
  private var shares: [Share: Fifo<Line>] = [:]
  private var lines: [Line: Fifo<UInt64>] = [:]
  private var calls: [Call] = []
  /// The released parcels that the follower has yet to hear of.
  private var released: [UInt64] = []
  /// Numbers the parcels and the calls.
  private var lastNumber: UInt64
  private var floor: UInt64
  private(set) var rate = LinkRate()

  /// `link` rises with each link of the process, so that a follower that is added again sees no number twice.
  init(link: UInt64 = 0) {
    lastNumber = link << 40
    floor = lastNumber
  }

  var isIdle: Bool { turns.isEmpty && calls.isEmpty && released.isEmpty }

  func hasArrived(_ id: UInt64) -> Bool {
    parcels[id].map { $0.confirmed == $0.data.count } ?? false
  }

  /// Returns the parcel's number. `release` must follow.
  mutating func add(_ data: ArraySlice<UInt8>, to line: Line) -> UInt64 {
    invariant(!data.isEmpty, "a parcel of slot \(line.slot) is empty")
    lastNumber += 1
    parcels[lastNumber] = Parcel(data: data, slot: line.slot)
    if lines[line] == nil {
      if shares[line.share] == nil { turns.append(line.share) }
      shares[line.share, default: Fifo()].append(line)
    }
    lines[line, default: Fifo()].append(lastNumber)
    return lastNumber
  }

  mutating func release(_ id: UInt64) {
    if let parcel = parcels.removeValue(forKey: id), parcel.sent > 0 { released.append(id) }
  }

  /// Returns the next batch under a window of bytes, or lowers `wake` to the time at which there may be one.
  mutating func next(run: UInt64, window: Int, at now: Instant, wake: inout Instant)
    -> (number: UInt64, batch: ParcelBatch)?
  {
    if let at = calls.firstIndex(where: { $0.retryAt != nil }), let due = calls[at].retryAt {
      guard due <= now else {
        wake = min(wake, due)
        return nil
      }
      calls[at].retryAt = nil
      calls[at].sentAt = now
      return (calls[at].number, calls[at].batch)
    }
    let load: Int = calls.reduce(0) { $0 + $1.bytes }
    guard calls.count < Self.mostCalls, load < window else { return nil }
    let turnBytes: Int = min(window / Self.turnsInWindow, Limits.replicationPageBytes)
    var batch = ParcelBatch(run: run)
    var bytes: Int = 0
    while bytes < turnBytes, let share = turns.pop() {
      bytes += takeTurn(of: share, bytes: turnBytes, into: &batch)
    }
    guard bytes > 0 || calls.isEmpty && !released.isEmpty else { return nil }
    while floor <= lastNumber, parcels[floor] == nil { floor += 1 }
    batch.floor = floor
    batch.released = exchange(&released, with: [])
    lastNumber += 1
    calls.append(
      Call(number: lastNumber, batch: batch, bytes: bytes, load: load + bytes, sentAt: now))
    return (lastNumber, batch)
  }

  /// Returns the bytes that the share has added.
  private mutating func takeTurn(of share: Share, bytes most: Int, into batch: inout ParcelBatch)
    -> Int
  {
    var bytes: Int = 0
    while bytes < most, let line = shares[share]!.pop() {
      while bytes < most, let id = lines[line]!.first {
        if let parcel = parcels[id] {
          let data: [UInt8] = Array(parcel.data.dropFirst(parcel.sent).prefix(most - bytes))
          batch.fragments.append(ParcelBatch.Fragment(parcel: id, offset: parcel.sent, data: data))
          parcels[id]!.sent += data.count
          bytes += data.count
          if parcel.sent + data.count < parcel.data.count { break }
        }
        lines[line]!.pop()
      }
      if lines[line]!.isEmpty { lines[line] = nil } else { shares[share]!.append(line) }
    }
    if shares[share]!.isEmpty { shares[share] = nil } else { turns.append(share) }
    return bytes
  }

  /// Returns the slots of the parcels that have arrived whole with this batch.
  mutating func receiveAnswer(to number: UInt64, _ window: inout LinkWindow, at now: Instant)
    -> [UInt16]
  {
    guard let at = calls.firstIndex(where: { $0.number == number }) else { return [] }
    let call: Call = calls.remove(at: at)
    window.receiveAnswer(after: now - call.sentAt, load: call.load, isOfDisk: false, at: now)
    rate.receiveAnswer(bytes: call.bytes, isFull: !turns.isEmpty, at: now)
    var slots: [UInt16] = []
    for fragment in call.batch.fragments {
      parcels[fragment.parcel]?.confirmed += fragment.data.count
      if hasArrived(fragment.parcel) { slots.append(parcels[fragment.parcel]!.slot) }
    }
    return slots
  }

  mutating func receiveFailure(of number: UInt64, at now: Instant) {
    guard let at = calls.firstIndex(where: { $0.number == number }) else { return }
    calls[at].retryAt = now + Self.retryPause
  }
}
