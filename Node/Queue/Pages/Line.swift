import Base

/// The calls of one `LineKey`: its pages, and those in memory that could be paged out.
///
/// The scheduler knows only the calls in memory. So a line whose calls are about to run has a *leader* there, which has to start
/// before any paged call of the line may. When no such call is left, the next ones are paged in.
final class Line {
  enum Need {
    case nothing
    /// No call of the queue starts before the line has had the chance to find a leader.
    case leader
    /// The last calls that were paged in cannot lead, and the search goes on in the background.
    case search
    /// The next page has members of groups, and too many such calls wait in memory.
    case space
  }

  let key: LineKey
  /// Orders the lines of one run of the engine.
  let number: Int
  /// Each call has a weight: 1, and more for very many pieces.
  private var weights: [Call: Int] = [:]
  private(set) var weight = 0
  /// In descending order, as most pages leave from the front.
  private var pages: [Page] = []
  var pagedCount = 0
  private(set) var leader: Call?
  var need = Need.nothing
  /// The weight that the last attempt to page out had to leave in memory.
  var heldWeight = 0
  var isUnderReview = false

  init(_ key: LineKey, number: Int) {
    self.key = key
    self.number = number
  }

  var isEmpty: Bool { weights.isEmpty && pages.isEmpty }
  var firstPage: Page? { pages.last }
  var secondPage: Page? { pages.dropLast().last }

  var sortedCalls: [Call] {
    weights.keys.map { (rank: rank(of: $0), call: $0) }.sorted { $0.rank < $1.rank }.map(\.call)
  }

  func order(of call: Call) -> Int64 { key.order(of: call.row, arrival: call.arrival) }

  private func rank(of call: Call) -> (Int64, Int) { (order(of: call), call.number) }

  func add(_ call: Call) {
    weights[call] = call.weight
    weight += call.weight
  }

  func remove(_ call: Call) {
    weight -= weights.removeValue(forKey: call) ?? 0
    heldWeight = min(heldWeight, weight)
    if call === leader { leader = nil }
  }

  func insert(_ page: Page) { pages.insert(page, at: position(of: page)) }

  func remove(_ page: Page) {
    let removed = pages.remove(at: position(of: page))
    invariant(removed === page, "page \(page.sequence) is out of order in its line")
  }

  private func position(of page: Page) -> Int {
    var low = 0
    var high = pages.count
    while low < high {
      let middle = (low + high) / 2
      let other = pages[middle]
      if (other.firstOrder, other.sequence) > (page.firstOrder, page.sequence) {
        low = middle + 1
      } else {
        high = middle
      }
    }
    return low
  }

  /// Chooses the last call in memory that is ahead of all pages. Returns false if the line needs a leader and has none.
  func electLeader() -> Bool {
    leader = nil
    guard key.needsLeader, let limit = firstPage?.firstOrder else { return true }
    for call in weights.keys where order(of: call) <= limit && key.mayBeLed(by: call) {
      if leader.map({ rank(of: $0) < rank(of: call) }) ?? true { leader = call }
    }
    return leader != nil
  }
}
