import Base
import ChannelMessages

// Changes that concern any number of calls. They run one after the other, in slices.
extension QueueEngine {
  /// The state of the operator's change that is under way. `visited` and `total` count all calls of the queue.
  public var changeProgress: (token: UInt64, matched: Int, visited: Int, total: Int)? {
    guard let walk = walks.first, let token = walk.token else { return nil }
    return (token, walk.matched, min(walk.visited, walk.total), walk.total)
  }

  func addWalk(_ purpose: CallWalk.Purpose, token: UInt64? = nil) {
    let walk = CallWalk(purpose, token: token)
    background.isStalled = false
    guard walk.selection?.id.isEmpty != false else { return background.singleChanges.append(walk) }
    walks.append(walk)
    if walks.count == 1 { beginWalk() }
  }

  private func beginWalk() {
    guard let walk = walks.first else { return }
    table.lastWalk += 1
    if case .withdraw(let withdrawal) = walk.purpose { prepare(withdrawal) }
    walk.begin(number: table.lastWalk, in: table)
  }

  private func endWalk(_ walk: CallWalk) -> Bool {
    walks.pop()
    if case .withdraw = walk.purpose { endWithdrawal() }
    if let token = walk.token { emit(.changed(token: token, count: walk.matched)) }
    lines.reviewAll()
    beginWalk()
    return true
  }

  /// Returns false if the call's page has to be read first.
  func changeSingleCall(at now: Now) -> Bool {
    guard let walk = background.singleChanges.first, let id = walk.selection?.id,
      pageIn(id, at: now)
    else { return false }
    background.singleChanges.pop()
    if let call = table.calls[id] { visit(call, in: walk, at: now) }
    if let token = walk.token { emit(.changed(token: token, count: walk.matched)) }
    return true
  }

  /// Returns whether it has made progress.
  func walkSlice(at now: Now) -> Bool {
    guard let walk = walks.first, !(diskSpace == .enough && hasManyRetriedJobs) else {
      return false
    }
    // A change takes about eight times as long as a look at a call.
    let whole = fault == .walksInOneTurn ? Int.max : 8 * sizes.sliceCalls
    var effort = 0
    while effort < whole {
      switch walk.nextStep() {
      case .examine(let call):
        let isMeant = walk.concerns(call.row)
        if isMeant, walk.changesCalls { walk.choose(call) } else { visit(call, in: walk, at: now) }
      case .read(let page):
        guard let contents = contents(of: page) else { return effort > 0 }
        effort += 2 * page.liveCount
        visit(page, contents, in: walk, at: now)
      case .change(let call):
        effort += 7
        visit(call, in: walk, at: now)
      case .proceed: break
      case .finish: return endWalk(walk)
      }
      effort += 1
      table.steps += 1
    }
    return true
  }

  private func visit(_ page: Page, _ contents: QueuePage, in walk: CallWalk, at now: Now) {
    table.steps += page.liveCount
    // Paging in reports a slot that cannot be decoded.
    let slots = page.liveSlots.filter { slot in
      guard let row = contents[slot]?.row, !walk.concerns(row) else {
        return true
      }
      table.pages.nextRoster?.add(row)
      return false
    }
    if walk.changesCalls {
      pageIn(slots, of: page, contents, at: now)
    } else {
      walk.matched += slots.count
    }
    walk.finish(page)
  }

  func visit(_ call: Call, in walk: CallWalk, at now: Now) {
    walk.finish(call)
    guard walk.concerns(call.row) else { return }
    if case .retry = walk.purpose, cancelIfWithdrawn(call, at: now) { return }
    walk.matched += 1
    switch walk.purpose {
    case .count: break
    case .retry: retry(call, at: now)
    case .purge: purge(call, at: now)
    case .restamp: followClock(call, at: now)
    case .dismiss: if scheduler.rights.isClosed(to: call.row.tenant) { forbid(call, at: now) }
    case .withdraw: cancelIfWithdrawn(call, at: now)
    case .discard(_, let reason): discardRequest(of: call, reason, at: now)
    }
  }
}
