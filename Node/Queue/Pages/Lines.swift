import Base
import ChannelMessages

/// Sorts a queue's calls into lines, and decides which of them leave memory and when they return. There are four kinds:
///
/// - One caller's or user's ready calls for the same workers, by age. They return when the line has no leader.
/// - A long group, by place. Its calls return in the same way.
/// - One tenant's delayed, parked and backing-off calls, by start. Each returns at its time.
/// - Results, failed jobs and dead letters, newest first. Each returns at the end of its retention.
///
/// The front of each line stays in memory, and the calls behind it leave once they fill a page. Beyond
/// `PagingSizes.callerLines`, further callers of a tenant share a line, and take turns only at its front. So do further
/// users of a caller.
///
/// A million groups of one job must not need a million lines. So a grouped call is paged with its caller's other calls, and
/// `PageTable` finds it by its group. Only a long group gets a line of its own. Calls that turn out to wait for their group
/// stay in memory until the group fills a page. While memory is short and too many do, no further page with several groups
/// is read, so other grouped jobs wait too. That takes thousands of groups whose first calls are delayed or back off.
struct Lines {
  /// The state of the queue that decides how many calls stay in memory.
  struct Demand: Equatable {
    var hasWorkers = false
    var isShortOfMemory = false
  }

  private static let lineMemoryBytes = 400

  private let sizes: PagingSizes
  /// No line is empty.
  private var lines: [LineKey: Line] = [:]
  /// The groups' own lines that have pages, by affinity. A group has one for each of its tenants.
  private var pagedGroups: [UInt64: [Line]] = [:]
  /// The paged calls that wait, and the delayed ones among them, by tenant. No entry is zero.
  private(set) var pagedWaiting: [String: (all: Int, delayed: Int)] = [:]
  /// Calls that have become able to leave memory. Most are leased or removed before they get a line.
  private var newcomers = Fifo<Call>()
  /// The lines by their `need`, and those that may have a page's worth of calls.
  private var withoutLeader = Fifo<Line>()
  private var searching = Fifo<Line>()
  private var withoutSpace = Fifo<Line>()
  private var underReview = Fifo<Line>()
  /// The calls in memory that wait in their groups' own lines.
  private var groupedCount = 0
  private var callerLineCount = 0
  private var userLineCount: Int = 0

  var demand = Demand() {
    didSet { if demand != oldValue { reviewAll() } }
  }
  private var lastNumber = 0

  init(_ sizes: PagingSizes) { self.sizes = sizes }

  var memoryBytes: Int { lines.count * Self.lineMemoryBytes }
  var hasCallsToPageOut: Bool { !newcomers.isEmpty || !underReview.isEmpty }

  mutating func line(_ key: LineKey) -> Line {
    if let known = lines[key] { return known }
    lastNumber += 1
    let line = Line(key, number: lastNumber)
    lines[key] = line
    if key.isOfOneCaller { callerLineCount += 1 }
    if key.isOfOneUser { userLineCount += 1 }
    return line
  }

  private mutating func dropIfEmpty(_ line: Line) {
    guard line.isEmpty else { return }
    lines[line.key] = nil
    if line.key.isOfOneCaller { callerLineCount -= 1 }
    if line.key.isOfOneUser { userLineCount -= 1 }
  }

  // MARK: calls in memory

  /// Follows any change of a call, of its readers, or of its place at the scheduler.
  mutating func update(_ call: Call) {
    if call.line != nil { return file(call) }
    if call.mayLeaveMemory, !exchange(&call.awaitsLine, with: true) { newcomers.append(call) }
  }

  /// Returns the number of calls that it has looked at.
  mutating func fileNewcomers(atMost count: Int) -> Int {
    let count = min(count, newcomers.count)
    for _ in 0..<count {
      guard let call = newcomers.pop() else { break }
      call.awaitsLine = false
      file(call)
    }
    return count
  }

  /// Puts a call into the line that its state asks for, or into none.
  mutating func file(_ call: Call) {
    let key = call.mayLeaveMemory && call.isScheduled ? key(of: call) : nil
    if let old = call.line {
      if call === old.leader { askForLeader(of: old) }
      if old.key == key { return }
      old.remove(call)
      if old.key.kind == .group { groupedCount -= 1 }
      dropIfEmpty(old)
    }
    let line = key.map { self.line($0) }
    call.line = line
    guard let line else { return }
    line.add(call)
    if line.key.kind == .group { groupedCount += 1 }
    review(line)
  }

  private func key(of call: Call) -> LineKey {
    let isWithGroup =
      call.isInGroup && (call.staysWithGroup || pagedGroups[call.row.affinity] != nil)
    let own = LineKey(of: call, isWithGroup: isWithGroup)
    if own.isOfOneUser, userLineCount < sizes.callerLines || lines[own] != nil { return own }
    let key: LineKey = own.ofCaller
    return callerLineCount < sizes.callerLines || lines[key] != nil ? key : key.shared
  }

  /// Moves a call to its group's own line, whose first call never leaves memory.
  mutating func keepWithGroup(_ call: Call) {
    call.staysWithGroup = true
    file(call)
  }

  // MARK: paging out

  /// The weight at a line's front that stays in memory. Many lines share what four could have.
  private func front(of line: Line) -> Int {
    let isInDemand = line.key.needsLeader && demand.hasWorkers && !demand.isShortOfMemory
    let most = isInDemand ? sizes.frontCalls : sizes.frontCalls / 8
    return max(min(4 * most / max(lines.count, 4), most), sizes.frontCalls / 128, 1)
  }

  /// A line's pages grow with the line, so that a long line has few pages and a short one few calls in memory.
  private func pageWeight(of line: Line) -> Int {
    let wanted = min(line.pagedCount / 8, sizes.fillingCalls / max(lines.count, 1))
    let weight = demand.isShortOfMemory ? wanted / 4 : wanted
    return min(max(weight, sizes.pageCalls.lowerBound), sizes.pageCalls.upperBound)
  }

  private func isFull(_ line: Line) -> Bool {
    line.weight >= max(front(of: line), line.heldWeight) + pageWeight(of: line)
  }

  /// Follows a change that lets more calls leave memory.
  mutating func reviewAll() {
    for line in lines.values.sorted(by: { $0.number < $1.number }) {
      line.heldWeight = 0
      review(line)
    }
  }

  private mutating func review(_ line: Line) {
    guard !line.isUnderReview, isFull(line) else { return }
    line.isUnderReview = true
    underReview.append(line)
  }

  /// Returns the calls of the next full line that leave memory, in order; nil: no line is full.
  /// `isHeld`: the call has to stay for the moment.
  mutating func nextCallsToPageOut(beside pages: PageTable, isHeld: (Call) -> Bool) -> (
    line: Line, calls: [Call]
  )? {
    guard let line = underReview.pop() else { return nil }
    line.isUnderReview = false
    guard isFull(line) else { return (line, []) }
    var frontLeft = front(of: line)
    var leaving: [Call] = []
    for call in line.sortedCalls {
      let isMixed = call.isInGroup && line.key.mixesGroups
      if frontLeft > 0 {
        // If it were paged here, the search for a leader would bring it back at once.
        let isBlocked = isMixed && line.key.needsLeader && !line.key.mayBeLed(by: call)
        if isBlocked { keepWithGroup(call) } else { frontLeft -= call.weight }
      } else if isMixed, pages.candidates(group: call.row.affinity).count >= sizes.indexedGroupCalls
      {
        keepWithGroup(call)
      } else if call.mayLeaveMemory, !isHeld(call) {
        leaving.append(call)
      }
    }
    var weight = leaving.reduce(0) { $0 + $1.weight }
    if weight < sizes.pageCalls.lowerBound {
      leaving = []
      weight = 0
    }
    line.heldWeight = line.weight - weight
    // The newest calls wait for their page to fill.
    let most = sizes.pageCalls.upperBound
    return (line, leaving.count > most ? leaving.dropLast(leaving.count % most) : leaving)
  }

  mutating func add(_ page: Page) {
    let line = line(page.line)
    if line.key.kind == .group, line.firstPage == nil {
      pagedGroups[line.key.track, default: []].append(line)
    }
    line.insert(page)
    count(page.liveCount, pagedIn: line)
    if line.firstPage === page { askForLeader(of: line) }
  }

  private mutating func count(_ change: Int, pagedIn line: Line) {
    line.pagedCount += change
    guard line.key.isWaiting else { return }
    var counts = pagedWaiting[line.key.tenant] ?? (all: 0, delayed: 0)
    counts.all += change
    if line.key.kind == .delayed { counts.delayed += change }
    pagedWaiting[line.key.tenant] = counts.all > 0 ? counts : nil
  }

  // MARK: paging in

  /// Follows the return of calls from a page. `firstOrder`: of the page's next call; nil: it is unchanged, or there is none.
  mutating func noteReturn(of calls: Int, from page: Page, firstOrder: Int64?) {
    let line = line(page.line)
    count(-calls, pagedIn: line)
    guard page.liveCount == 0 || firstOrder != nil else { return }
    line.remove(page)
    if let firstOrder {
      page.firstOrder = firstOrder
      return line.insert(page)
    }
    dropIfEmpty(line)
    guard line.key.kind == .group, line.firstPage == nil else { return }
    let rest = pagedGroups[line.key.track, default: []].filter { $0 !== line }
    pagedGroups[line.key.track] = rest.isEmpty ? nil : rest
  }

  /// The calls that one step pages in.
  func refillCount(of line: Line) -> Int { min(max(front(of: line) / 2, 1), sizes.sliceCalls) }

  /// The number of calls in the pages of those groups' own lines that are meant.
  func pagedCount(inGroups isMeant: (_ affinity: UInt64, _ tenant: String) -> Bool) -> Int {
    pagedGroups.values.joined().reduce(0) {
      $0 + (isMeant($1.key.track, $1.key.tenant) ? $1.pagedCount : 0)
    }
  }

  /// The group's own line, if that has a paged call before this one.
  func groupLine(before call: Call) -> Line? {
    pagedGroups[call.row.affinity]?.first { $0.firstPage?.firstOrder ?? .max < call.row.place }
  }

  private mutating func askForLeader(of line: Line) {
    guard line.key.needsLeader, line.need == .nothing else { return }
    line.need = .leader
    withoutLeader.append(line)
  }

  /// Calls that turn out to wait for their groups gather in memory, as other groups' calls may lie behind them.
  private var hasSpaceForGroups: Bool {
    !demand.isShortOfMemory || groupedCount < sizes.fillingCalls
  }

  var isSearching: Bool { !searching.isEmpty || !withoutSpace.isEmpty && hasSpaceForGroups }

  /// The first line with this need whose calls in memory cannot lead it.
  mutating func firstLine(thatNeeds need: Line.Need) -> Line? {
    if !withoutSpace.isEmpty, hasSpaceForGroups, let line = withoutSpace.pop() { search(line) }
    while let line = need == .leader ? withoutLeader.first : searching.first {
      let hasLeader = line.electLeader()
      let mayGather = line.key.mixesGroups && line.firstPage?.firstPlace != 0
      if !hasLeader, hasSpaceForGroups || !mayGather { return line }
      endNeed(of: line)
      if hasLeader { continue }
      line.need = .space
      withoutSpace.append(line)
    }
    return nil
  }

  /// Follows the refill of the answer of `firstLine`.
  mutating func noteRefill(of line: Line) {
    endNeed(of: line)
    if !line.electLeader() { search(line) }
  }

  private mutating func search(_ line: Line) {
    line.need = .search
    searching.append(line)
  }

  private mutating func endNeed(of line: Line) {
    let first = line.need == .leader ? withoutLeader.pop() : searching.pop()
    invariant(first === line, "a line is refilled out of turn")
    line.need = .nothing
  }
}
