import Base
import CallRules
import ChannelMessages

/// The durable state of a queue: what its log's entries add up to. New entries and those that are read at a start take the same
/// way in.
final class CallTable {
  private let tenant: String
  var log = QueueLog()
  var pieces = EntryCache<[UInt8]>()
  private(set) var config = QueueConfig()
  private(set) var configPlace: LogPlace?
  /// Each call is in one of the two.
  var calls = ResidentCalls()
  var pages: PageTable
  private(set) var sums = CallSums()

  // The next indexes and sums cover the calls in memory.

  /// The leased calls, by worker and lease. No table is empty.
  private(set) var leases: [UInt64: [UInt64: Call]] = [:]
  /// The number of those that other tenants have submitted.
  private(set) var guestLeases: Int = 0
  /// The control slots that the leases hold, by worker. No entry is unused.
  private(set) var controlUse: [UInt64: ControlUse] = [:]
  /// The leased calls that have lost a worker before, by worker. No set is empty.
  private(set) var suspects: [UInt64: Set<Call>] = [:]
  /// The open calls that a handler of this queue has made.
  private(set) var nested: Set<Call> = []
  private(set) var deadLetters: Set<Call> = []
  /// The bytes of the progress reports in the rows.
  private(set) var progressBytes = 0
  /// The memory of all calls, and of those of each other account. No entry is zero.
  private var callBytes = 0
  private(set) var guestBytes: [String: Int] = [:]

  private var lastNumber = 0
  private(set) var lastArrival: Int64 = 0
  /// The highest place in any group.
  private(set) var lastPlace: UInt64 = 0
  /// The checkpoint that is being written.
  var checkpoint: CheckpointWriter?
  private var lastCheckpoint = 0
  var lastWalk = 0
  var steps = 0

  init(of tenant: String, pages: PageTable) {
    self.tenant = tenant
    self.pages = pages
  }

  /// Routes count too.
  var count: Int { sums.count }
  var isEmpty: Bool { count == 0 }
  var openCount: Int { count(.uploading) + count(.waiting) + count(.leased) }
  /// The calls that wait for a worker, and not for an answer.
  var waitingCount: Int { max(count(.waiting) - sums.askingCount, 0) }

  func count(_ state: QueueCallState) -> Int { sums.count(state) }

  /// The leases that hold no control slot.
  var ordinaryLeases: Int { controlUse.values.reduce(count(.leased)) { $0 - $1.slots } }

  func ordinaryLeases(of worker: UInt64) -> Int {
    (leases[worker]?.count ?? 0) - (controlUse[worker]?.slots ?? 0)
  }

  /// The oldest entry in use, or an older one; nil: the queue has no configuration.
  var floor: LogPlace? {
    configPlace.map { min($0, calls.floor ?? .end, pages.oldest?.floor ?? .end) }
  }

  /// The bytes of the entries in use.
  var usedBytes: Int { sums.entryBytes + pages.entryBytes + configBytes }
  private var configBytes: Int { configPlace?.bytes ?? 0 }

  var memoryBytes: Int {
    callBytes + pages.memoryBytes + pieces.bytes + log.uncommittedBytes + configBytes
  }

  /// An estimate of the size of a checkpoint.
  var checkpointBytes: Int {
    let extraBytes = callBytes - calls.count * Call.baseBytes
    return calls.count * 160 + extraBytes / 2 + pages.checkpointBytes + configBytes
  }

  // MARK: entries

  /// Returns the call that the entry is about, which must not be in a page. `writtenAt` nil: the entry is replayed.
  @discardableResult
  func apply(_ entry: borrowing QueueEntry, at place: LogPlace, writtenAt now: Instant?) -> Call? {
    if let next = entry.config {
      configPlace = place
      config = next
    }
    guard let row = entry.call else { return nil }
    let call = calls[row.id] ?? makeCall(row.id)
    // Another version may have written the log, so a replay is not held to the life cycle.
    if now != nil { checkEvent(of: call, leadingTo: row) }
    beginChange(of: call)
    let isNew = row.submission != call.row.submission || call.row.state == .gone
    if isNew || !row.keepsInput { drop(.input, of: call) }
    let isRenamed: Bool = isNew || row.storedOutput.lease != call.row.storedOutput.lease
    if isRenamed { drop(.output, of: call, from: isNew ? 0 : Int(row.savedOutputs)) }
    if isRenamed || row.savedOutputs != call.row.savedOutputs {
      call.output.cost = Int(row.savedOutputCost)
    }
    if call.states != nil { updateStates(of: call, for: row, isNew: isNew) }
    call.row = row
    if row.isLastTurn {
      call.borrowedFloor = row.state == .uploading ? min(call.borrowedFloor, log.start) : .end
    }
    if row.state == .gone {
      calls.remove(call)
      return call
    }
    if isNew { noteArrival(of: call, isReplayed: now == nil) }
    lastPlace = max(lastPlace, row.place)
    call.entry = place
    if let piece = entry.input { add(piece, to: .input, of: call, at: now) }
    if let piece = entry.retained { add(piece, to: .input, of: call, at: now) }
    if let piece = entry.output { add(piece, to: .output, of: call, at: now) }
    if let piece = entry.partial { add(piece, to: .output, of: call, at: now) }
    if let piece = entry.saved { add(piece, to: .saved, of: call, at: now) }
    if let piece = entry.draft { add(piece, to: .draft, of: call, at: now) }
    endChange(of: call)
    return call
  }

  /// Replaces the row in the only entry of a waiting call, which then has so many bytes.
  func amend(_ call: Call, to row: QueueCall, bytes: Int) {
    checkEvent(of: call, leadingTo: row)
    beginChange(of: call)
    call.row = row
    log.resize(call.entry.sequence, to: bytes)
    var place = call.entry
    place.bytes = bytes
    call.input.set(0, to: place)
    endChange(of: call)
  }

  private func checkEvent(of call: Call, leadingTo row: borrowing QueueCall) {
    if CallEvent(from: call.row, to: row) != nil { return }
    invariantFailure("no event leads a call from \(CallPhase(call.row)) to \(CallPhase(row))")
  }

  /// Follows the move of a call's pieces.
  func raiseFloor(of call: Call) {
    steps += 1
    call.input.raiseFloor()
    call.output.raiseFloor()
    call.states?.saved.raiseFloor()
    call.states?.draft.raiseFloor()
    calls.noteFloor(of: call)
  }

  private func makeCall(_ id: [UInt8]) -> Call {
    lastNumber += 1
    let call = Call(number: lastNumber)
    call.checkpoint = lastCheckpoint
    calls.add(call, id: id)
    return call
  }

  /// Compaction reorders the log, so a replay can trust the order of entries only within one millisecond.
  private func noteArrival(of call: Call, isReplayed: Bool) {
    call.walk = lastWalk
    call.admission = nil
    if call.row.state == .route { return }
    let created = call.row.createdUnixMs &* 1_000_000
    let follows = lastArrival >= created && (!isReplayed || lastArrival &- created < 1_000_000)
    call.arrival = follows ? lastArrival &+ 1 : created
    lastArrival = max(lastArrival, call.arrival)
  }

  private func add(
    _ piece: QueuePiece, to side: Call.Side, of call: Call, at now: Instant?
  ) {
    if let moved = call[side].set(Int(piece.index), to: call.entry) {
      pieces.remove(moved.sequence)
    } else if side != .output || piece.index >= call.row.savedOutputs {
      call[side].cost += piece.cost
    }
    call.entry.bytes = 0
    guard let now else { return }
    pieces.add(piece.data, bytes: piece.data.count, of: call.entry.sequence, at: now)
    pieces.markSpare(call.entry.sequence, bytes: piece.data.count)
  }

  private func drop(_ side: Call.Side, of call: Call, from index: Int = 0) {
    for case let place? in call[side].removePieces(from: index) { pieces.remove(place.sequence) }
  }

  /// Drops the states that the call's next row has no use for. A complete draft takes the place of the saved state.
  private func updateStates(of call: Call, for row: QueueCall, isNew: Bool) {
    if isNew || !row.keepsInput {
      drop(.saved, of: call)
    } else if row.saves != call.row.saves {
      drop(.saved, of: call)
      if row.hasState { call[.saved] = exchange(&call[.draft], with: PieceList()) }
    }
    if isNew || row.pieceCount(.draft) == 0 { drop(.draft, of: call) }
    if call.states?.count == 0 { call.states = nil }
  }

  // MARK: pages

  func pageOut(
    _ leaving: [Call], of line: Line, to contents: QueuePage, at place: LogPlace, clockOffset: Int64
  ) -> Page {
    for call in leaving {
      raiseFloor(of: call)
      pages.roster.add(call.row)
      pages.nextRoster?.add(call.row)
      checkpoint?.save(call)
      index(call, -1)
      calls.remove(call)
    }
    let state = QueuePageState(
      sequence: place.sequence, bytes: UInt32(place.bytes), count: UInt32(leaving.count),
      floor: leaving.lazy.map(\.floor).min()?.numbers ?? [],
      dueUnixMs: contents.dueUnixMs.min() ?? 0, firstOrder: line.order(of: leaving[0]),
      firstPlace: leaving.lazy.map(\.row.place).filter { $0 != 0 }.min() ?? 0,
      keys: pages.keys(of: leaving, in: line.key, page: place.sequence),
      jobs: QueuePageJobs(of: leaving))
    guard let page = Page(state, in: line, clockOffset: clockOffset) else {
      invariantFailure("a new page has \(leaving.count) calls")
    }
    page.checkpoint = lastCheckpoint
    page.walk = lastWalk
    pages.add(page)
    return page
  }

  /// Returns nil if the slot is damaged.
  func pageIn(_ slot: Int, of page: Page, _ contents: QueuePage) -> Call? {
    checkpoint?.save(page)
    guard let stored = contents[slot], let row = stored.row,
      stored.liesWithin(page.floor.sequence..<page.sequence), !stored.place.isEmpty,
      pages.remove(row, at: slot, of: page), let call = restore(stored), call.mayLeaveMemory,
      call.isIntact
    else { return nil }
    call.clockOffset = page.clockOffset
    call.walk = page.walk
    return call
  }

  // MARK: checkpoints

  /// `config`: the encoded entry with the configuration.
  func beginCheckpoint(config: [UInt8]) {
    guard let floor, let configPlace else { return }
    var head = QueueCheckpoint(
      start: log.end.numbers, floor: floor.numbers, config: config,
      configPlace: configPlace.numbers, seed: pages.seed, lastArrival: lastArrival,
      lastPlace: lastPlace)
    sums.store(in: &head)
    head.roster = pages.roster.message
    lastCheckpoint += 1
    checkpoint = CheckpointWriter(
      number: lastCheckpoint, span: Checkpoints.Span(floor: floor, start: log.end), head: head,
      calls: calls.all, pages: pages.all)
  }

  /// Takes the head of a checkpoint. Its calls and pages follow.
  func restore(_ head: QueueCheckpoint, _ config: QueueConfig, at place: LogPlace) {
    self.config = config
    configPlace = place
    sums = CallSums(head)
    lastArrival = head.lastArrival
    lastPlace = UInt64(LogPlace.size(head.lastPlace))
    pages.restore(seed: head.seed, calls: sums.count)
    pages.roster = Roster(head.roster)
  }

  /// Brings a call that the sums already count into memory. Returns nil if the message is malformed.
  func restore(_ stored: QueueStoredCall) -> Call? {
    steps += 1
    if let known = calls[stored.row?.id ?? []] {
      index(known, -1)
      defer { index(known, 1) }
      return stored.place.isEmpty && known.addPieces(of: stored) ? known : nil
    }
    lastNumber += 1
    guard let call = Call(stored, number: lastNumber) else { return nil }
    call.checkpoint = lastCheckpoint
    if call.row.isLastTurn, call.row.state == .uploading { call.borrowedFloor = log.start }
    calls.add(call, id: call.row.id)
    index(call, 1)
    return call
  }

  // MARK: indexes

  private func beginChange(of call: Call) {
    steps += 1
    if call.row.state == .gone { return }
    checkpoint?.save(call)
    sums.add(call, -1)
    index(call, -1)
  }

  private func endChange(of call: Call) {
    sums.add(call, 1)
    index(call, 1)
  }

  /// Adds a call to the indexes of the calls in memory, or with -1 takes it out.
  private func index(_ call: Call, _ sign: Int) {
    if sign > 0 { calls.noteFloor(of: call) }
    callBytes += sign * call.memoryBytes
    let state = call.row.state
    if state == .route { return }
    progressBytes += sign * call.row.progress.count
    if call.row.tenant != tenant {
      let account = accountName(of: call.row.tenant)
      let bytes = guestBytes[account, default: 0] + sign * call.memoryBytes
      guestBytes[account] = bytes == 0 ? nil : bytes
      if state == .leased { guestLeases += sign }
    }
    func list(in set: inout Set<Call>) {
      if sign > 0 { set.insert(call) } else { set.remove(call) }
    }
    if call.row.parent != 0, state.isOpen { list(in: &nested) }
    if state == .dead { list(in: &deadLetters) }
    guard state == .leased else { return }
    let worker = call.row.worker
    leases[worker, default: [:]][call.row.lease] = sign > 0 ? call : nil
    if sign < 0, leases[worker]!.isEmpty { leases[worker] = nil }
    if call.row.hasControlSlot {
      controlUse[worker, default: ControlUse()].add(call.row.controlUser, sign)
      if controlUse[worker]?.slots == 0 { controlUse[worker] = nil }
    }
    guard call.row.losses > 0 else { return }
    list(in: &suspects[worker, default: []])
    if suspects[worker]!.isEmpty { suspects[worker] = nil }
  }
}

extension QueuePiece {
  /// The bytes that the piece counts in limits and windows.
  var cost: Int { data.count + Limits.queuePieceCost }

  /// The piece is a whole request or result of at most 16 KiB.
  var isSmallPayload: Bool { index == 0 && last && data.count <= 16 << 10 }
}
