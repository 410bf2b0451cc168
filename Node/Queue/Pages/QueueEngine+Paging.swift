public import Base
import ChannelMessages

// A call is either in memory or in one slot of one page. It changes only in memory, so whoever needs it pages it in first.
extension QueueEngine {
  /// Bytes at which a page is full, however few calls it has.
  private static let pageBytes = 128 << 10
  /// Milliseconds by which the clock offsets of a page's calls may differ.
  static let pageClockTolerance: Int64 = 50

  // MARK: the scheduler's view

  /// Gives the scheduler a call that comes from the log.
  func schedule(_ call: Call, at now: Now) {
    call.isScheduled = true
    call.clockOffset = call.clockOffset ?? now.clockOffset
    history.noteReload(of: call, holder: scheduler.workers[call.row.worker], at: now)
    callerLeases.update(call)
    if call.row.isLastTurn, call.row.state == .uploading { background.lastTurns.append(call) }
    let neighbour = scheduler.groups.update(call)
    reschedule(call, at: now)
    if let neighbour { reschedule(neighbour, at: now) }
    lines.file(call)
  }

  /// Takes back a call that `mayLeaveMemory`.
  func unschedule(_ call: Call, at now: Now) {
    guard exchange(&call.isScheduled, with: false) else { return }
    timers.setTimer(of: call, to: nil)
    lines.file(call)
    if let successor = scheduler.withdraw(call) { reschedule(successor, at: now) }
  }

  // MARK: paging out

  /// Pages out about as many calls as a turn can bring in.
  func pageOutSlice(at now: Now) {
    lines.demand = Lines.Demand(
      hasWorkers: scheduler.workers.count > 0, isShortOfMemory: memory != .enough)
    guard lines.hasCallsToPageOut else { return }
    table.steps += lines.fileNewcomers(atMost: 16 * sizes.sliceCalls)
    let end = steps + 16 * sizes.sliceCalls
    let walk = walks.first
    while steps < end,
      let (line, calls) = lines.nextCallsToPageOut(
        beside: table.pages, isHeld: { walk?.awaits($0) == true })
    {
      table.steps += 1
      var rest = calls[...]
      while !rest.isEmpty { rest = rest.dropFirst(writePage(of: rest, in: line, at: now)) }
      // From the back, so that no member of a group becomes its first on the way out.
      for call in calls.reversed() { unschedule(call, at: now) }
    }
  }

  /// Moves the first calls from the table to a new page, and returns their number.
  private func writePage(of candidates: ArraySlice<Call>, in line: Line, at now: Now)
    -> Int
  {
    let clockOffset = candidates.first?.clockOffset ?? now.clockOffset
    var contents = QueuePage()
    var calls: [Call] = []
    for call in candidates.prefix(sizes.pageCalls.upperBound) {
      guard contents.calls.count < Self.pageBytes,
        abs((call.clockOffset ?? clockOffset) - clockOffset) <= Self.pageClockTolerance
      else { break }
      contents.append(call.stored, dueUnixMs: line.key.dueUnixMs(of: call.row))
      calls.append(call)
    }
    let place = write(QueueSupplement(page: contents))
    let page = table.pageOut(calls, of: line, to: contents, at: place, clockOffset: clockOffset)
    table.pages.cache.add(contents, bytes: place.bytes, of: place.sequence, at: now.monotonic)
    lines.add(page)
    if let keys = table.pages.takeKeys(ofAtLeast: sizes.keyPages, for: table.log.next) {
      write(QueueSupplement(keys: keys))
    }
    return calls.count
  }

  // MARK: paging in

  /// `slots`: in ascending order.
  @discardableResult
  func pageIn(_ slots: [Int], of page: Page, _ contents: QueuePage, at now: Now) -> [Call] {
    let wasFirst = slots.first == page.firstLiveSlot
    let calls = slots.compactMap { table.pageIn($0, of: page, contents) }
    if calls.count < slots.count { giveUp(unreadable(page.sequence)) }
    var firstOrder: Int64?
    if wasFirst, page.line.needsLeader, let next = page.firstLiveSlot {
      firstOrder = page.order(at: next, in: contents)
    }
    lines.noteReturn(of: calls.count, from: page, firstOrder: firstOrder)
    guard isLoaded else { return calls }
    let neighbours = calls.compactMap { $0.input.places.first??.sequence }.sorted()
    for call in calls {
      call.neighbours = neighbours
      if page.line.kind == .late { call.lateSince = 0 }
      call.staysWithGroup = page.line.kind == .group
      walks.first?.noteReturn(of: call)
      listings.first?.noteReturn(of: call.row, time: call.time(now))
      schedule(call, at: now)
      // A cancelled call must not hold up its line until a walk gets there.
      if call.admission?.1 == .cancelled { background.chores.append((call, .changedRights)) }
    }
    return calls
  }

  /// Brings a call into memory, if the queue has it. Returns false if a page has to be read first.
  func pageIn(_ id: [UInt8], at now: Now) -> Bool {
    while !table.pages.isEmpty, !id.isEmpty, table.calls[id] == nil,
      let (page, slot) = table.pages.candidates(id: id).first
    {
      guard !hasFailed, let contents = contents(of: page) else { return false }
      // The page's timer may be late, and nobody may see a call behind its time.
      for call in pageIn([slot], of: page, contents, at: now) where isLoaded {
        expire(call, at: now)
      }
    }
    // A damaged page may have left its call in the table.
    return !hasFailed
  }

  /// Pages in the front of a line. Returns false if its page has to be read first.
  private func refill(_ line: Line, at now: Now) -> Bool {
    guard !hasFailed, let page = line.firstPage, let contents = contents(of: page) else {
      return false
    }
    var slots = Array(page.liveSlots.prefix(lines.refillCount(of: line)))
    // Where pages overlap, calls behind the next page's first would only be paged out again.
    func isAhead(_ slot: Int) -> Bool {
      page.order(at: slot, in: contents) ?? .min <= line.secondPage?.firstOrder ?? .max
    }
    if let last = slots.last, !isAhead(last) {
      slots = [slots[0]] + slots.dropFirst().prefix(while: isAhead)
    }
    pageIn(slots, of: page, contents, at: now)
    return true
  }

  /// The answer to the question whether a paged call has to go before those in memory.
  enum Precedence {
    case none
    /// Such calls have returned to memory, or the call has changed, and the scheduler has to choose again.
    case pagedIn
    case awaitsRead
  }

  func pageInLeader(for need: Line.Need, at now: Now) -> Precedence {
    while let call = scheduler.movedCalls.popLast() { lines.update(call) }
    guard fault != .pagesForgotten, let line = lines.firstLine(thatNeeds: need) else {
      return .none
    }
    guard refill(line, at: now) else { return .awaitsRead }
    lines.noteRefill(of: line)
    return .pagedIn
  }

  /// The scheduler knows only the members of a group that are in memory, so this check precedes each start.
  func pageInPredecessor(of call: Call, at now: Now) -> Precedence {
    guard call.isInGroup, fault != .pagedGroupsIgnored else { return .none }
    if let line = lines.groupLine(before: call) {
      return refill(line, at: now) ? .pagedIn : .awaitsRead
    }
    let first = table.pages.candidates(group: call.row.affinity).min {
      ($0.page.firstPlace, $0.index) < ($1.page.firstPlace, $1.index)
    }
    guard let (page, slot) = first, page.firstPlace < call.row.place else { return .none }
    guard !hasFailed, let contents = contents(of: page) else { return .awaitsRead }
    for member in pageIn([slot], of: page, contents, at: now) { lines.keepWithGroup(member) }
    return .pagedIn
  }

  // MARK: timers

  /// The time of the first timer of any call, or an earlier one; nil: there is none.
  public var nextTimer: Instant? {
    guard let page = table.pages.nextDue else { return timers.firstDue }
    let due = min(max(table.pages.dueTime(of: page), 0), Int64.max / 2_000_000)
    return min(.zero + .milliseconds(due), timers.firstDue ?? .distantFuture)
  }

  func duePage(at now: Now) -> Page? {
    table.pages.nextDue.flatMap {
      table.pages.dueTime(of: $0) <= now.monotonicMilliseconds ? $0 : nil
    }
  }

  /// Pages in calls whose timers have fired. Returns false if their page has to be read first.
  func expirePagedSlice(at now: Now) -> Bool {
    guard let page = duePage(at: now) else {
      background.hasDuePages = false
      return true
    }
    guard let contents = contents(of: page) else { return false }
    let time = now.monotonicMilliseconds + page.clockOffset
    let due = page.liveSlots.filter { contents.dueUnixMs[$0] <= time }.prefix(sizes.sliceCalls)
    for call in pageIn(Array(due), of: page, contents, at: now) { expire(call, at: now) }
    if let next = page.liveSlots.map({ contents.dueUnixMs[$0] }).min() {
      table.pages.setDue(of: page, unixMilliseconds: next)
    }
    return true
  }
}
