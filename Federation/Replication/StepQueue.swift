import Base
import Ring

/// The steps that wait for one follower.
///
/// Steps join the *ordered stream* at once while it has less than the link's window. Beyond that, their rows travel as parcels,
/// and they wait in their slot's *backlog* until these have arrived. So slots pass each other, and each keeps its own order.
///
/// Quorums and ranks belong to single slots, so a failover stays safe under three rules:
///
/// - A slot's steps keep their order, and its part of a write is one step.
/// - A follower counts for a slot only up to the position before that slot's first unconfirmed write.
/// - No step that changes a slot has a position beyond a write in that slot's backlog, as the position becomes the rank.
///
/// When a fast link suddenly slows down, other writes wait once for the bytes that are already in the stream. A follower of
/// version 0.3.0 accepts no parcels, and reports no progress.
struct StepQueue: Sendable {
  private struct Entry {
    let step: ReplicaStep
    var parcels: [ParcelRange] = []
    /// Set if the step is one slot's part of a deferred write.
    var write: DeferredWrite?

    /// The bytes that the step takes in the ordered stream.
    var streamBytes: Int { parcels.reduce(step.bytes) { $0 - $1.range.count } }
  }

  private struct DeferredWrite {
    let slot: UInt16
    let position: UInt64
    var isSynced: Bool = false
  }

  private struct Backlog {
    /// Each group joins the stream as a whole. Never empty.
    var groups = Fifo<[Entry]>()
    var bytes: Int = 0
  }

  /// The bytes, parcels and writes that the answer to a request confirms.
  private struct Receipt {
    var streamBytes: Int = 0
    var parcels: [UInt64] = []
    var writes: [DeferredWrite] = []
  }

  /// The memory of a step in a backlog, beside its rows.
  private static let entryBytes: Int = 256
  /// A share may add this fraction of the least window to a full stream between two answers.
  private static let allowanceDivisor: Int = 16

  /// A link carries about three windows in a second, so a backlog of this many is gone well within a lease.
  private static let lagWindows: Int = 4

  /// The bytes that the stream may have; nil: any number.
  var window: Int?
  /// Fewer bytes are not worth a parcel.
  var leastParcelBytes: Int = 128
  var parcels = ParcelSender()
  private(set) var ahead = ValuesAhead()
  private let pageBytes: Int

  private var entries: [Entry] = []
  /// The bytes of the steps in `entries`, their parcels included.
  private(set) var queuedBytes: Int = 0
  /// The `streamBytes` of `entries`, and of the requests in flight.
  private var unsentBytes: Int = 0
  private(set) var inFlightBytes: Int = 0
  /// Changes that came last, to go out as one step. No slot with a backlog has any among them, as the step's position becomes
  /// the rank of every replica that it changes.
  private var changes = OperationPieces()
  /// The last step that went out has a part of a write, and `entries` begins with the rest.
  private var isOpen: Bool = false
  private var receipts: [Receipt] = []

  private var backlogs = SlotTable<Backlog>()
  private var backlogBytes: Int = 0
  /// The part of `backlogBytes` that is for replicas which catch up.
  private(set) var catchUpBytes: Int = 0
  /// The current write is split by slots. A slot's part of a write is deferred as a whole or not at all.
  private var defersWrite: Bool = false
  private var parts = SlotTable<(write: DeferredWrite, rows: [UInt8])>()
  /// The positions of each slot's deferred writes that the follower has not confirmed, ascending. No list is empty.
  private var unconfirmed = SlotTable<Fifo<UInt64>>()
  /// The bytes that each share has added to a full stream since the last answer.
  private var allowances: [ParcelSender.Share: Int] = [:]

  init(pageBytes: Int) { self.pageBytes = pageBytes }

  // MARK: facts

  var bytes: Int { readyBytes + backlogBytes }
  /// The bytes of the steps that wait only for a request.
  var readyBytes: Int { queuedBytes + changes.bytes }
  var hasFewChanges: Bool { entries.isEmpty && changes.bytes > 0 && changes.bytes < pageBytes }
  var beginsWithCompleteChanges: Bool {
    !isOpen
      && entries.first?.step.isCompleteChanges ?? (changes.bytes > 0 && changes.pieces.isEmpty)
  }
  /// The slots with a backlog, the largest first.
  var backloggedSlots: [UInt16] { backlogs.sorted { $0.value.bytes > $1.value.bytes }.map(\.key) }

  /// Whether the writes in the backlogs would take the link longer than a failover does.
  var lags: Bool { window.map { backlogBytes - catchUpBytes > Self.lagWindows * $0 } ?? false }

  func hasBacklog(_ slot: UInt16) -> Bool { backlogs[slot] != nil }

  /// The position of the slot's first write that later writes of other slots may have passed.
  func firstUnconfirmed(of slot: UInt16) -> UInt64? { unconfirmed[slot]?.first }

  private var freeBytes: Int {
    window.map { $0 - unsentBytes - inFlightBytes - changes.bytes } ?? .max
  }

  // MARK: writes

  mutating func beginWrite(bytes: Int) {
    defersWrite = bytes > freeBytes || ahead.expectsWrite && bytes >= Limits.aheadLeastBytes
  }

  /// Adds an operation of the current write. Returns false if it is deferred.
  mutating func add(
    _ operation: UnsafeRawBufferPointer, of slot: UInt16, at position: UInt64, isSynced: Bool
  ) -> Bool {
    guard defersWrite || !backlogs.isEmpty && hasBacklog(slot) else {
      unsafe changes.append(operation, of: position, pageBytes: pageBytes)
      return true
    }
    if parts[slot] == nil {
      parts[slot] = (DeferredWrite(slot: slot, position: position), [])
      if unconfirmed[slot] == nil { unconfirmed[slot] = Fifo() }
      unconfirmed[slot]!.append(position)
    }
    // Small rows follow a large record, and must not double its memory.
    if operation.count > parts[slot]!.rows.count {
      let expected: Int = parts[slot]!.rows.count + operation.count
      parts[slot]!.rows.reserveCapacity(expected + expected / 16)
    }
    unsafe parts[slot]!.rows.append(contentsOf: operation)
    if isSynced { parts[slot]!.write.isSynced = true }
    return false
  }

  /// Returns whether a part of the write was deferred.
  mutating func endWrite(tenant: (UInt16) -> TenantID?) -> Bool {
    defersWrite = false
    if parts.isEmpty { return false }
    for slot in parts.keys {
      let (write, rows) = parts[slot].take()!
      let entry = Entry(
        step: .changes(rows, isOpen: false, position: write.position),
        parcels: ahead.take(foundIn: rows, of: slot), write: write)
      let line = ParcelSender.Line(
        share: tenant(slot).map { .tenant($0) } ?? .slot(slot), slot: slot)
      let fits: Bool = entry.streamBytes <= pageBytes && admit(entry.streamBytes, of: line)
      append([fits ? entry : packed(entry, into: line)], to: slot)
    }
    return true
  }

  // MARK: other steps

  /// Adds a step without rows behind the other steps of its slot.
  mutating func put(_ step: ReplicaStep) {
    if let slot = step.slot, hasBacklog(slot) { return append([Entry(step: step)], to: slot) }
    closeChanges()
    enqueue(Entry(step: step))
  }

  /// Adds steps with which a replica catches up. They join the stream together.
  mutating func put(catchUp steps: [ReplicaStep], of slot: UInt16, isUrgent: Bool) {
    let line = ParcelSender.Line(share: .catchUp(isUrgent: isUrgent), slot: slot)
    let bytes: Int = steps.reduce(0) { $0 + $1.bytes }
    // The follower would have to hold all parcels of the group at once.
    let fits: Bool = bytes > Limits.replicationWaitingBytes || admit(bytes, of: line)
    append(steps.map { fits ? Entry(step: $0) : packed(Entry(step: $0), into: line) }, to: slot)
  }

  /// Whether so many bytes may travel in the stream itself.
  private mutating func admit(_ bytes: Int, of line: ParcelSender.Line) -> Bool {
    guard let window, bytes + (backlogs[line.slot]?.bytes ?? 0) > freeBytes else { return true }
    let used: Int = allowances[line.share, default: 0] + bytes
    let allowance: Int = min(window, LinkWindow.bounds.lowerBound) / Self.allowanceDivisor
    guard !hasBacklog(line.slot), used <= allowance else { return false }
    allowances[line.share] = used
    return true
  }

  /// Makes parcels of the rows that are in none yet.
  private mutating func packed(_ entry: Entry, into line: ParcelSender.Line) -> Entry {
    let rows: [UInt8] = entry.step.rows
    var result = Entry(step: entry.step, write: entry.write)
    var start: Int = 0
    func pack(upTo end: Int) {
      guard end - start >= leastParcelBytes else { return }
      result.parcels.append(
        ParcelRange(parcel: parcels.add(rows[start..<end], to: line), range: start..<end))
    }
    for known in entry.parcels {
      pack(upTo: known.range.lowerBound)
      result.parcels.append(known)
      start = known.range.upperBound
    }
    pack(upTo: rows.count)
    return result
  }

  // MARK: backlogs

  private mutating func append(_ group: [Entry], to slot: UInt16) {
    closeChanges()
    if backlogs[slot] == nil { backlogs[slot] = Backlog() }
    backlogs[slot]!.groups.append(group)
    count(group, of: slot, sign: 1)
    advance(slot)
  }

  /// Moves the slot's steps into the stream, as far as their parcels have arrived.
  mutating func advance(_ slot: UInt16) {
    while let group = backlogs[slot]?.groups.first {
      guard group.allSatisfy({ $0.parcels.allSatisfy { parcels.hasArrived($0.parcel) } }) else {
        return
      }
      backlogs[slot]!.groups.pop()
      count(group, of: slot, sign: -1)
      closeChanges()
      for entry in group { enqueue(entry) }
    }
    backlogs[slot] = nil
  }

  private mutating func count(_ group: [Entry], of slot: UInt16, sign: Int) {
    for entry in group {
      let change: Int = sign * (entry.step.bytes + Self.entryBytes)
      backlogs[slot]!.bytes += change
      backlogBytes += change
      if entry.write == nil { catchUpBytes += change }
    }
  }

  private mutating func dropBacklog(of slot: UInt16) {
    while let group = backlogs[slot]?.groups.pop() {
      count(group, of: slot, sign: -1)
      for one in group.flatMap(\.parcels) { parcels.release(one.parcel) }
    }
    backlogs[slot] = nil
    parts[slot] = nil
    unconfirmed[slot] = nil
  }

  // MARK: values ahead of their writes

  mutating func sendAhead(_ value: ValueAhead) { ahead.add(value, to: &parcels) }
  mutating func expectWrite(of token: UInt64, in slot: UInt16) {
    ahead.expectWrite(of: token, in: slot)
  }
  mutating func recall(_ token: UInt64) { ahead.remove(token, from: &parcels) }
  mutating func recallAll() { ahead.removeAll(from: &parcels) }
  mutating func receiveTick() { ahead.receiveTick(&parcels) }

  // MARK: the stream

  private mutating func enqueue(_ entry: Entry) {
    entries.append(entry)
    queuedBytes += entry.step.bytes
    unsentBytes += entry.streamBytes
  }

  private mutating func closeChanges() {
    for step in changes.take() { enqueue(Entry(step: step)) }
  }

  /// Takes the steps of slots out. Their changes are among others in the stream, and lack what went before them: the follower
  /// is told first to pass over those of the `followed` slots.
  mutating func drop(_ gone: Set<UInt16>, followed: Set<UInt16>) {
    for slot in gone.sorted() { dropBacklog(of: slot) }
    var leaving: Set<UInt16> = followed
    var retained: [Entry] = []
    for entry in entries {
      guard let slot = entry.step.slot, gone.contains(slot) else {
        retained.append(entry)
        continue
      }
      if case .leave = entry.step { leaving.insert(slot) }
      for one in entry.parcels { parcels.release(one.parcel) }
    }
    // The rest of a write that has gone out in part stays in front.
    var at: Int = 0
    if isOpen {
      while at < retained.count, case .changes(_, isOpen: true, _) = retained[at].step { at += 1 }
      at = min(at + 1, retained.count)
    }
    retained.insert(contentsOf: leaving.sorted().map { Entry(step: .leave($0)) }, at: at)
    entries = retained
    queuedBytes = entries.reduce(0) { $0 + $1.step.bytes }
    unsentBytes = entries.reduce(0) { $0 + $1.streamBytes }
  }

  /// Drops all steps that are not in flight.
  mutating func removeAll() {
    for slot in backlogs.keys + unconfirmed.keys { dropBacklog(of: slot) }
    for one in entries.flatMap(\.parcels) { parcels.release(one.parcel) }
    entries = []
    queuedBytes = 0
    unsentBytes = 0
    changes = OperationPieces()
    isOpen = false
  }

  /// Takes the steps of the next request out; `endRequest` must follow. Behind a request in flight, only complete changes go.
  mutating func nextRequest(bytes most: Int) -> ReplicaRequest {
    closeChanges()
    var count: Int = stepsThatFit(most)
    if !receipts.isEmpty { count = entries[..<count].prefix { $0.step.isCompleteChanges }.count }
    var request = ReplicaRequest(steps: entries[..<count].map(\.step), isSynced: false)
    var receipt = Receipt()
    for (at, entry) in entries[..<count].enumerated() {
      queuedBytes -= entry.step.bytes
      receipt.streamBytes += entry.streamBytes
      isOpen = if case .changes(_, isOpen: true, _) = entry.step { true } else { false }
      if !entry.parcels.isEmpty {
        request.parcels[at] = entry.parcels
        receipt.parcels += entry.parcels.map(\.parcel)
      }
      if let write = entry.write {
        receipt.writes.append(write)
        if write.isSynced { request.isSynced = true }
      }
    }
    entries.removeFirst(count)
    unsentBytes -= receipt.streamBytes
    inFlightBytes += receipt.streamBytes
    receipts.append(receipt)
    return request
  }

  /// Counts the steps of the next request. A replica cannot be served between the step that replaces its rows and `inSync`, so a
  /// request ends between the two only when they fit no request together.
  private func stepsThatFit(_ most: Int) -> Int {
    var bytes: Int = 0
    var replacing: Int?
    for (at, entry) in entries.enumerated() {
      bytes += entry.step.bytes
      if at > 0, bytes > most { return replacing.flatMap { $0 > 0 ? $0 : nil } ?? at }
      switch entry.step {
      case .log(_, _, anew: true), .state(_, _, isFirst: true): replacing = replacing ?? at
      case .inSync: replacing = nil
      default: break
      }
    }
    return entries.count
  }

  /// Ends the oldest request in flight. Unless the follower has taken it, all slots must begin anew.
  mutating func endRequest() {
    let receipt: Receipt = receipts.removeFirst()
    inFlightBytes -= receipt.streamBytes
    if !allowances.isEmpty { allowances = [:] }
    for id in receipt.parcels { parcels.release(id) }
    // A slot that has begun anew waits only for later writes.
    for write in receipt.writes where firstUnconfirmed(of: write.slot) == write.position {
      unconfirmed[write.slot]!.pop()
      if unconfirmed[write.slot]!.isEmpty { unconfirmed[write.slot] = nil }
    }
  }
}
