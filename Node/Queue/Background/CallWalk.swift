import Activity
import Base
import ChannelMessages

/// Visits each call that a queue had when the walk began, once, while calls go on moving between memory and pages.
///
/// Each call and page has the number of the last walk that is done with it. A call inherits its page's number, and is not paged
/// out before its visit. The members of a group are changed in their order.
///
/// A call that is about to start is visited first, so no worker gets a job that a running purge has yet to reach. Walks run one
/// after the other, so jobs still start while a purge waits for its turn. A failover ends a walk, and its committed part stays.
final class CallWalk {
  enum Purpose {
    case count(JobSelection)
    case retry(JobSelection)
    case purge(JobSelection)
    /// The wall clock has stepped, or is behind a stored call.
    case restamp
    /// These tenants are suspended or being deleted.
    case dismiss(Set<String>)
    /// Callers may have lost their rights.
    case withdraw(Withdrawal)
    /// No worker can open the requests for these keys any more.
    case discard(keys: Set<UInt64>, reason: String)
  }

  enum Step {
    case examine(Call)
    case read(Page)
    case change(Call)
    /// The walk has done a step of its own.
    case proceed
    case finish
  }

  /// The chosen calls that wait in memory for earlier members of their groups. With more, the order is given up.
  private static let mostChosen = 16_384

  let purpose: Purpose
  /// nil: no operator waits for the end.
  let token: UInt64?
  /// nil: the walk has not begun.
  private(set) var number: Int?
  private var unexamined: [Call] = []
  private var unsortedPages: [Page?] = []
  /// Both are ordered by the place in a group. Pages without groups come first, the oldest first.
  private var pages = DueHeap<Page>()
  private var chosen = DueHeap<Call>()
  var matched = 0
  private(set) var visited = 0
  private(set) var total = 0

  init(_ purpose: Purpose, token: UInt64? = nil) {
    self.purpose = purpose
    self.token = token
  }

  var selection: JobSelection? {
    switch purpose {
    case .count(let selection), .retry(let selection), .purge(let selection): selection
    default: nil
    }
  }

  var changesCalls: Bool { if case .count = purpose { false } else { true } }

  func begin(number: Int, in table: CallTable) {
    self.number = number
    unexamined = table.calls.all.reversed()
    unsortedPages = table.pages.all
    total = table.count
  }

  func concerns(_ row: QueueCall) -> Bool {
    switch purpose {
    case .count(let selection), .retry(let selection), .purge(let selection):
      selection.includes(row)
    case .restamp: true
    case .dismiss(let tenants): row.state == .waiting && tenants.contains(row.tenant)
    case .withdraw(let withdrawal): withdrawal.concerns(row)
    case .discard(let keys, _): row.keepsInput && keys.contains(row.keyID)
    }
  }

  private func concerns(_ line: LineKey) -> Bool {
    switch purpose {
    case .count(let selection), .retry(let selection), .purge(let selection):
      selection.mayInclude(line)
    case .restamp: true
    case .dismiss(let tenants): tenants.contains(line.tenant)
    case .withdraw(let withdrawal): withdrawal.concerns(line)
    case .discard: line.kind != .finished
    }
  }

  /// Whether the walk has yet to finish with a call in memory.
  func awaits(_ call: Call) -> Bool { number ?? call.walk != call.walk && call.isResident }

  func noteReturn(of call: Call) { if awaits(call) { unexamined.append(call) } }

  func choose(_ call: Call) {
    chosen.set(Instant(nanoseconds: Int64(clamping: call.row.place)), call)
  }

  func finish(_ call: Call) {
    call.walk = number ?? call.walk
    visited += 1
  }

  /// The calls that are left in the page need no change.
  func finish(_ page: Page) {
    page.walk = number ?? page.walk
    visited += page.liveCount
  }

  func nextStep() -> Step {
    if let call = unexamined.popLast() { return awaits(call) ? .examine(call) : .proceed }
    if let slot = unsortedPages.popLast() {
      if let page = slot { sort(page) }
      return .proceed
    }
    if let call = chosen.take(
      chosen.count > Self.mostChosen ? .distantFuture : max(pages.next ?? .distantFuture, .zero))
    {
      return awaits(call) ? .change(call) : .proceed
    }
    guard let page = pages.first else { return .finish }
    if page.walk != number, page.liveCount > 0 { return .read(page) }
    _ = pages.take(.distantFuture)
    return .proceed
  }

  private func sort(_ page: Page) {
    guard concerns(page.line) else { return finish(page) }
    let rank =
      page.firstPlace != 0
      ? Int64(clamping: page.firstPlace) : Int64.min + Int64(clamping: page.sequence)
    pages.set(Instant(nanoseconds: rank), page)
  }
}
