public import Base
import ChannelMessages

/// The work of a queue that no request waits for, and whose amount grows with the backlog.
struct BackgroundWork {
  enum Task: CaseIterable {
    case chores, duePages, leaderSearch, walk, pageSearch, retriedJobs, compaction, checkpoint
    case singleChange, erasure, routes, lastTurns, listing
  }

  /// A check of one call in memory. Very many of them can fall due at once.
  enum Chore {
    case timer
    case lapsedCaller
    case changedRights
    case closedLane
    case address
  }

  var chores = Fifo<(call: Call, chore: Chore)>()
  /// The calls that were forbidden before a change of rights. No call starts until they are judged again, as they may be next.
  var heldCalls: Fifo<Call> = Fifo()
  /// Operators' changes that name a call. They do not wait for the walk that is under way.
  var singleChanges = Fifo<CallWalk>()
  var erasures: Fifo<(id: [UInt8], token: UInt64)> = Fifo()
  /// The last turns that have yet to copy their pieces.
  var lastTurns: Fifo<Call> = Fifo()
  var hasDuePages = false
  /// Every task waits for a read or a commit.
  var isStalled = false
  /// `advance` has stopped before it had started every call that it could.
  var isDispatchCut = false
  /// The end of the log after the last slice.
  var writtenEnd: UInt64 = 0
  /// The tasks take turns.
  var turn = 0
}

extension QueueEngine {
  /// The calls and entries that the engine has handled. No step of the host adds more than a constant number.
  public var steps: Int { table.steps }

  /// Whether the host should call `work` and `advance` soon, even without a further input.
  public var hasWork: Bool {
    if hasFailed { return false }
    guard isLoaded else { return !background.isStalled }
    return background.isDispatchCut || heldRequests.isRunnable || lines.hasCallsToPageOut
      || !background.isStalled && hasTasks
  }

  var hasTasks: Bool { Self.tasks.contains(where: isPending) }

  private static let tasks = BackgroundWork.Task.allCases

  /// Does one slice of background work, which takes a few milliseconds at most.
  public func work(at now: Now) {
    if hasFailed { return }
    defer { beginReadsAndEvict(at: now) }
    if let loader {
      do throws(Fault) { background.isStalled = try !loadSlice(with: loader, at: now) } catch {
        return giveUp(error)
      }
      if !isLane { pageOutSlice(at: now) }
      return
    }
    followRights(at: now)
    // Uploads can keep the log congested for ever, so one slice at a time goes on regardless.
    let mayWrite = !table.log.isCongested || table.log.committed >= background.writtenEnd
    for _ in Self.tasks {
      background.turn = (background.turn + 1) % Self.tasks.count
      let task = Self.tasks[background.turn]
      guard isPending(task), mayWrite || task == .pageSearch || task == .listing,
        runSlice(of: task, at: now)
      else {
        continue
      }
      background.writtenEnd = table.log.next
      return background.isStalled = false
    }
    background.isStalled = hasTasks
  }

  private func isPending(_ task: BackgroundWork.Task) -> Bool {
    switch task {
    case .chores: !background.chores.isEmpty
    case .duePages: background.hasDuePages && !hasManyIncompleteTurns
    case .leaderSearch: lines.isSearching
    case .walk: !walks.isEmpty && !hasManyIncompleteTurns
    case .lastTurns: !background.lastTurns.isEmpty
    case .listing: !listings.isEmpty
    case .singleChange: !background.singleChanges.isEmpty
    case .erasure: !background.erasures.isEmpty
    case .pageSearch: !searches.isEmpty
    case .retriedJobs: !retriedJobs.isEmpty && diskSpace == .enough
    case .compaction: compaction.horizon != nil
    case .checkpoint: table.checkpoint != nil
    case .routes: memory != .enough && table.count(.route) > AffinityRoutes.mostWhileShort
    }
  }

  /// Returns whether the task has made progress.
  private func runSlice(of task: BackgroundWork.Task, at now: Now) -> Bool {
    switch task {
    case .chores: runChores(at: now)
    case .duePages: expirePagedSlice(at: now)
    case .leaderSearch: pageInLeader(for: .search, at: now) != .awaitsRead
    case .walk: walkSlice(at: now)
    case .lastTurns: completeLastTurns(at: now)
    case .listing: listSlice(at: now)
    case .singleChange: changeSingleCall(at: now)
    case .erasure: eraseNextCall(at: now)
    case .pageSearch: searchSlice(at: now)
    case .retriedJobs: rewriteRetriedJobs(at: now)
    case .compaction: compactSlice(at: now)
    case .checkpoint: writeCheckpointSlice()
    case .routes: forgetRoutes(at: now)
    }
  }

  private func forgetRoutes(at now: Now) -> Bool {
    for _ in 0..<sizes.sliceCalls {
      guard let row = scheduler.routes.forgetOne(in: table) else { return false }
      write(row, at: now)
    }
    return true
  }

  // MARK: chores

  /// Checks a slice of the calls at once, and the rest in the background.
  func check(_ calls: [Call], for chore: BackgroundWork.Chore, at now: Now) {
    for call in calls.prefix(sizes.sliceCalls) { check(call, for: chore, at: now) }
    for call in calls.dropFirst(sizes.sliceCalls) { background.chores.append((call, chore)) }
  }

  private func runChores(at now: Now) -> Bool {
    for _ in 0..<sizes.sliceCalls {
      guard let (call, chore) = background.chores.pop() else { break }
      check(call, for: chore, at: now)
    }
    if background.chores.isEmpty { background.chores = Fifo() }
    return true
  }

  /// A chore may have waited, so each one tests its cause again.
  private func check(_ call: Call, for chore: BackgroundWork.Chore, at now: Now) {
    table.steps += 1
    guard call.isResident else { return }
    switch chore {
    case .timer: expire(call, at: now)
    case .lapsedCaller: if callerLeases.hasLapsed(for: call) { abandon(call, at: now) }
    case .changedRights: applyRights(to: call, at: now)
    case .address: applyAddress(to: call, at: now)
    case .closedLane: returnIfClosed(call, at: now)
    }
  }

  /// Returns false if no call is left in `heldCalls`.
  func reviewHeldCall(at now: Now) -> Bool {
    guard let call = background.heldCalls.pop() else { return false }
    check(call, for: .changedRights, at: now)
    return true
  }

  /// Does the pending work on a call that is about to start. Returns whether there was any.
  func catchUp(on call: Call, at now: Now) -> Bool {
    if let walk = walks.first, walk.awaits(call) {
      visit(call, in: walk, at: now)
      return true
    }
    if background.chores.isEmpty { return false }
    for chore: BackgroundWork.Chore in [.lapsedCaller, .changedRights, .closedLane] {
      check(call, for: chore, at: now)
    }
    return call.ticket == nil
  }
}
