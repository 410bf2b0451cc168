import Base
import ChannelMessages

/// The durable state of a queue: what its log's entries add up to. New entries and those that are read at a start take the same
/// way in.
struct CallTable {
  struct Usage {
    var calls = 0
    var bytes = 0

    /// Returns the new number of calls.
    fileprivate mutating func add(_ call: Call, _ sign: Int) -> Int {
      calls += sign
      bytes += sign * (call.inputBytes + call.outputBytes + call.row.progress.count)
      return calls
    }
  }

  var log = QueueLog()
  private(set) var config = QueueConfig()
  private var configSerial: Int?
  private(set) var calls: [[UInt8]: Call] = [:]
  /// The leased calls, by worker and lease. No table is empty.
  private(set) var leases: [UInt64: [UInt64: Call]] = [:]
  /// Those of them that have lost a worker before, by worker. No set is empty.
  private(set) var suspects: [UInt64: Set<Call>] = [:]
  /// The open calls that a handler of this queue has made.
  private(set) var nested: Set<Call> = []
  private(set) var deadLetters: Set<Call> = []
  /// The calls whose request is stored, by key; and all calls by their caller's tenant. No entry is zero.
  private(set) var keyUses: [UInt64: Int] = [:]
  private(set) var usage: [String: Usage] = [:]
  /// The bytes of the progress reports in all rows.
  private(set) var progressBytes = 0
  /// The failed jobs that have their request.
  private(set) var retainedCount = 0
  private var counts: [QueueCallState: Int] = [:]
  private var lastNumber = 0

  func count(_ state: QueueCallState) -> Int { counts[state] ?? 0 }

  /// Returns the call that the entry is about. `omitted`: the bytes of data that its pieces have only on the disk.
  @discardableResult
  mutating func apply(
    _ entry: QueueEntry, bytes: Int, omitted: (input: Int, output: Int) = (0, 0), at now: Instant
  ) -> Call? {
    let serial = log.append(bytes: bytes)
    if let next = entry.config {
      log.release(exchange(&configSerial, with: serial))
      log.retain(serial, for: nil)
      config = next
    }
    guard let row = entry.call else { return nil }
    let call = calls[row.id] ?? makeCall(row.id)
    index(call, -1)
    let isNew = row.submission != call.row.submission
    if isNew || !row.keepsInput { drop(.input, of: call) }
    if isNew || row.storedOutput.lease != call.row.storedOutput.lease { drop(.output, of: call) }
    log.release(call.serial.take())
    call.row = row
    if row.state == .gone {
      calls[row.id] = nil
      return call
    }
    call.serial = serial
    log.retain(serial, for: call)
    if let piece = entry.input ?? entry.retained {
      add(piece, omitted: omitted.input, to: .input, of: call, serial, at: now)
    }
    if let piece = entry.output ?? entry.partial {
      add(piece, omitted: omitted.output, to: .output, of: call, serial, at: now)
    }
    index(call, 1)
    return call
  }

  /// Replaces the row in a waiting call's newest entry, which then has so many bytes.
  mutating func amend(_ call: Call, to row: QueueCall, bytes: Int) {
    index(call, -1)
    call.row = row
    log.resize(call.serial!, to: bytes)
    index(call, 1)
  }

  /// Whether the call has every piece that its newest entry counts on this side.
  func isWhole(_ side: Call.Side, of call: Call) -> Bool {
    let inputs = call.row.keepsInput ? call.row.inputs : 0
    let count = side == .input ? inputs : call.row.storedOutput.count
    return call[side].count == count && !call[side].contains(nil)
  }

  private mutating func makeCall(_ id: [UInt8]) -> Call {
    lastNumber += 1
    let call = Call(number: lastNumber)
    calls[id] = call
    return call
  }

  private mutating func add(
    _ piece: QueuePiece, omitted: Int, to side: Call.Side, of call: Call, _ serial: Int,
    at now: Instant
  ) {
    let at = Int(piece.index)
    while call[side].count <= at { call[side].append(nil) }
    if let moved = exchange(&call[side][at], with: serial) {
      log.release(moved, isPiece: true)
    } else if side == .input {
      call.inputBytes += piece.cost + omitted
    } else {
      call.outputBytes += piece.cost + omitted
    }
    log.retain(serial, for: call, piece: (side, at))
    if omitted == 0 { log.cache(piece.data, of: serial, at: now) }
  }

  private mutating func drop(_ side: Call.Side, of call: Call) {
    for serial in exchange(&call[side], with: []) { log.release(serial, isPiece: true) }
    if side == .input { call.inputBytes = 0 } else { call.outputBytes = 0 }
  }

  /// Adds a call to the indexes and counts, or with -1 takes it out.
  private mutating func index(_ call: Call, _ sign: Int) {
    let row = call.row
    if row.state == .gone { return }
    counts[row.state, default: 0] += sign
    if row.state == .route { return }
    progressBytes += sign * row.progress.count
    if row.retainsRequest { retainedCount += sign }
    func list(in set: inout Set<Call>) {
      if sign > 0 { set.insert(call) } else { set.remove(call) }
    }
    if row.parent != 0, row.state.isOpen { list(in: &nested) }
    let account = accountName(of: row.tenant)
    if usage[account, default: Usage()].add(call, sign) == 0 { usage[account] = nil }
    if row.keepsInput {
      let uses = (keyUses[row.keyID] ?? 0) + sign
      keyUses[row.keyID] = uses == 0 ? nil : uses
    }
    if row.state == .leased {
      leases[row.worker, default: [:]][row.lease] = sign > 0 ? call : nil
      if leases[row.worker]!.isEmpty { leases[row.worker] = nil }
      guard row.losses > 0 else { return }
      list(in: &suspects[row.worker, default: []])
      if suspects[row.worker]!.isEmpty { suspects[row.worker] = nil }
    } else if row.state == .dead {
      list(in: &deadLetters)
    }
  }
}

extension QueuePiece {
  /// The bytes that the piece counts in limits and windows.
  var cost: Int { data.count + Limits.queuePieceCost }

  /// The piece is a whole request or result of at most 16 KiB.
  var isSmallPayload: Bool { index == 0 && last && data.count <= 16 << 10 }
}
