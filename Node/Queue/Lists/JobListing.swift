import Base
import CallRules
import ChannelMessages

/// Finds one page of a caller's jobs, the newest first, while calls go on moving between memory and pages.
///
/// The listing looks at all calls in memory at its start, and at each call that returns to memory later. Then it reads the
/// pages that may have a match, the newest first, until no further page can have a newer job than those found.
final class JobListing {
  /// A job's place in the order of all lists.
  private struct Position: Comparable {
    let createdUnixMs: Int64
    let id: [UInt8]

    static func < (a: Position, b: Position) -> Bool {
      a.createdUnixMs != b.createdUnixMs
        ? a.createdUnixMs < b.createdUnixMs : a.id.lexicographicallyPrecedes(b.id)
    }
  }

  let client: UInt64
  let tag: UInt64
  private let query: JobQuery
  private let caller: QueueClient
  /// Only jobs before this place are meant.
  private let end: Position
  private(set) var hasBegun: Bool = false
  /// The next page is the last.
  private var pages: [(page: Page, newestUnixMs: Int64)] = []
  /// In descending order. One job beyond the limit shows that another page follows.
  private var found: [(position: Position, label: [UInt8])] = []

  init(_ query: JobQuery, tag: UInt64, from client: UInt64, _ caller: QueueClient) {
    self.query = query
    self.tag = tag
    self.client = client
    self.caller = caller
    let time: UInt64 =
      query.cursor.isEmpty ? UInt64(Int64.max) : UInt64(bigEndianBytes: query.cursor.prefix(8))
    end = Position(createdUnixMs: Int64(bitPattern: time), id: Array(query.cursor.dropFirst(8)))
  }

  func begin(in table: CallTable, at now: Now) {
    hasBegun = true
    // Most of the newest calls are at the end, and the older ones are then turned away by one comparison.
    for call in table.calls.all.reversed() where call.row.owner == query.owner {
      consider(call.row, time: call.time(now))
    }
    for case let page? in table.pages.all {
      guard let jobs = page.jobs, jobs.oldestUnixMs <= end.createdUnixMs, jobs.mayMatch(query)
      else { continue }
      pages.append((page, jobs.newestUnixMs))
    }
    pages.sort { ($0.newestUnixMs, $0.page.sequence) < ($1.newestUnixMs, $1.page.sequence) }
  }

  func noteReturn(of row: QueueCall, time: Int64) { if hasBegun { consider(row, time: time) } }

  /// The page to read next; nil: the listing is complete.
  func nextPage() -> Page? {
    while pages.last?.page.liveCount == 0 { pages.removeLast() }
    guard let (page, newest) = pages.last, newest >= oldestWanted else { return nil }
    return page
  }

  /// Takes the contents of `nextPage`.
  func receive(_ contents: QueuePage, at now: Now) {
    let page: Page = pages.removeLast().page
    let time: Int64 = now.monotonicMilliseconds + page.clockOffset
    for slot in page.liveSlots.reversed() {
      if let row = contents[slot]?.row { consider(row, time: time) }
    }
  }

  var answer: QueueJobs {
    let jobs: [QueueJob] = found.prefix(query.limit).map {
      QueueJob(id: $0.position.id, label: $0.label, createdUnixMs: $0.position.createdUnixMs)
    }
    guard found.count > jobs.count, let last = jobs.last else { return QueueJobs(jobs: jobs) }
    return QueueJobs(
      jobs: jobs, cursor: bigEndianBytes(UInt64(bitPattern: last.createdUnixMs)) + last.id)
  }

  private var oldestWanted: Int64 {
    found.count > query.limit ? found[query.limit].position.createdUnixMs : .min
  }

  private func consider(_ row: borrowing QueueCall, time: Int64) {
    guard row.createdUnixMs >= oldestWanted, row.owner == query.owner,
      query.user == 0 || row.user == query.user, row.isListed,
      row.stage(at: time).bit & query.stages != 0, caller.owns(row)
    else { return }
    let position: Position = Position(createdUnixMs: row.createdUnixMs, id: row.id)
    guard position < end, !found.contains(where: { $0.position.id == position.id }) else { return }
    found.insert(
      (position, row.label), at: found.firstIndex { $0.position < position } ?? found.count)
    if found.count > query.limit + 1 { found.removeLast() }
  }
}
