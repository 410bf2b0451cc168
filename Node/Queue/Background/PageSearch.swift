public import Activity
public import Base
import ChannelMessages

/// The paged calls that an operator's view needs.
public enum PageQuery: Sendable {
  case calls(CallSelection)
  case deadLetters(atMost: Int)
}

typealias PagedRow = (row: QueueCall, arrival: Int64, clockOffset: Int64)

/// The answer to a `PageQuery`: copies of rows, which the engine's views join with the calls in memory.
public struct PagedRows: Sendable {
  var rows: [PagedRow] = []
  /// Further paged calls may match.
  var isCut = false

  public init() {}
}

/// Reads rows from pages without paging them in. A call that moves during the search may be missed.
final class PageSearch {
  let token: UInt64
  let query: PageQuery
  /// The next page is the last.
  var pages: [Page]
  var found = PagedRows()
  var scanned = 0

  init(_ query: PageQuery, token: UInt64, in table: PageTable) {
    self.query = query
    self.token = token
    pages = query.pages(in: table).map { (sequence: $0.sequence, page: $0) }
      .sorted { $0.sequence < $1.sequence }.map(\.page)
    if case .deadLetters = query { pages.reverse() }
  }

  var hasEnough: Bool { found.rows.count >= query.limit || scanned >= HistoryLimits.scannedCalls }
}

extension PageQuery {
  fileprivate var limit: Int {
    switch self {
    case .calls(let selection): selection.limit
    case .deadLetters(let count): count
    }
  }

  fileprivate func pages(in table: PageTable) -> [Page] {
    if limit == 0 { return [] }
    var includesDead = true
    var includesWaiting = false
    var includesDelayed = false
    if case .calls(let selection) = self {
      if let id = selection.id { return table.candidates(id: id).map(\.page) }
      includesDead = selection.states.contains(.dead)
      includesWaiting = selection.states.contains(.waiting)
      includesDelayed = !selection.states.isDisjoint(with: [.delayed, .asking])
    }
    return table.all.compactMap { page in
      guard let line = page?.line else { return nil }
      guard line.isWaiting else { return includesDead && line.kind == .dead ? page : nil }
      let mayBeDelayed = !line.needsLeader || line.kind == .group
      return includesWaiting && line.needsLeader || includesDelayed && mayBeDelayed ? page : nil
    }
  }
}

extension QueueEngine {
  /// Whether any page may have a call for the query.
  public func needsSearch(_ query: PageQuery) -> Bool { !query.pages(in: table.pages).isEmpty }

  /// Answered by `found`.
  public func search(_ query: PageQuery, token: UInt64, at now: Now) {
    searches.append(PageSearch(query, token: token, in: table.pages))
    background.isStalled = false
  }

  /// Searches one page. Returns false if the page has to be read first.
  func searchSlice(at now: Now) -> Bool {
    guard let search = searches.first else { return false }
    while search.pages.last?.liveCount == 0 { search.pages.removeLast() }
    guard let page = search.pages.last, !search.hasEnough else {
      search.found.isCut = !search.pages.isEmpty
      effects.append(.found(token: search.token, search.found))
      searches.pop()
      return true
    }
    guard let contents = contents(of: page) else { return false }
    search.pages.removeLast()
    search.scanned += page.liveCount
    table.steps += page.liveCount
    for stored in page.liveSlots.compactMap({ contents[$0] }) {
      let found = (
        row: stored.row ?? QueueCall(), arrival: stored.arrival, clockOffset: page.clockOffset
      )
      if case .calls(let selection) = search.query,
        !selection.includes(record(of: copy(of: found, at: now), at: now), at: now.monotonic)
      {
        continue
      }
      search.found.rows.append(found)
    }
    return true
  }

  /// The found rows whose calls have not returned to memory since, each once.
  func rows(stillIn paged: PagedRows) -> [PagedRow] {
    var seen: Set<[UInt8]> = []
    return paged.rows.filter { table.calls[$0.row.id] == nil && seen.insert($0.row.id).inserted }
  }

  /// Makes a call for display, which is no part of the table.
  func copy(of found: PagedRow, at now: Now) -> Call {
    let call = Call(number: 0)
    call.row = found.row
    call.arrival = found.arrival
    call.clockOffset = found.clockOffset
    history.noteReload(of: call, holder: nil, at: now)
    return call
  }
}
