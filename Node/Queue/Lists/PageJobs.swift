import CallRules
import ChannelMessages

// A page's summary lets a list skip the page without reading it. Owners and users are keyed hashes, so two bytes of each make
// a filter that is wrong for one page in 128 at most.
extension QueuePageJobs {
  /// Returns nil if no call has a label.
  init?(of calls: [Call]) {
    self.init(oldestUnixMs: .max, newestUnixMs: .min)
    var known: Set<UInt16> = []
    for call in calls where call.row.isListed {
      // A delay may pass before the page is read.
      stages |= call.row.stage(at: .min).bit | call.row.stage(at: .max).bit
      oldestUnixMs = min(oldestUnixMs, call.row.createdUnixMs)
      newestUnixMs = max(newestUnixMs, call.row.createdUnixMs)
      known.insert(UInt16(truncatingIfNeeded: call.row.owner))
      if call.row.user != 0 { known.insert(UInt16(truncatingIfNeeded: call.row.user)) }
    }
    if known.isEmpty { return nil }
    marks = known.sorted().flatMap { [UInt8($0 >> 8), UInt8(truncatingIfNeeded: $0)] }
  }

  func mayMatch(_ query: JobQuery) -> Bool {
    stages & query.stages != 0 && hasMark(of: query.owner)
      && (query.user == 0 || hasMark(of: query.user))
  }

  private func hasMark(of hash: UInt64) -> Bool {
    let wanted: UInt16 = UInt16(truncatingIfNeeded: hash)
    var low: Int = 0
    var high: Int = marks.count / 2
    while low < high {
      let middle: Int = (low + high) / 2
      let mark: UInt16 = UInt16(marks[2 * middle]) << 8 | UInt16(marks[2 * middle + 1])
      if mark == wanted { return true }
      if mark < wanted { low = middle + 1 } else { high = middle }
    }
    return false
  }
}

extension QueueCall {
  var isListed: Bool { !label.isEmpty && !isDeleted }
}
