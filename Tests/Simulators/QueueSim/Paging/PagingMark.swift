@testable import Queue

/// Coverage marks. A run of many seeds fails unless it reaches each of them.
package enum PagingMark: String, CaseIterable, Sendable {
  case pageOut = "page-out"
  /// A page is read from the log, as it has left the cache.
  case pageRead = "page-read"
  case waitingCallPagedIn = "waiting-call-paged-in"
  /// A caller's request waits for a page.
  case requestHeld = "request-held"
  /// A load from a checkpoint ends with pages that are older than the checkpoint.
  case pagesFromCheckpoint = "pages-from-checkpoint"
  /// A load without a checkpoint pages calls out.
  case pagesFromReplay = "pages-from-replay"
  case crashDuringLoad = "crash-during-load"

  static func reached(byLoadOf engine: borrowing QueueEngine) -> [PagingMark] {
    guard let oldest = engine.table.pages.all.compactMap({ $0?.sequence }).min() else { return [] }
    guard let checkpoint = engine.checkpoints.newest else { return [.pagesFromReplay] }
    return oldest < checkpoint.start.sequence ? [.pagesFromCheckpoint] : []
  }
}

/// The figures that are compared before and after each call of the engine.
struct TurnGauges {
  let steps: Int
  let effects: Int
  let residentCalls: Int
  let pagedCalls: Int
  let pagedWaiting: Int
  let holdsRequests: Bool

  init(of engine: borrowing QueueEngine) {
    steps = engine.steps
    effects = engine.effects.count
    residentCalls = engine.table.calls.count
    pagedCalls = engine.table.pages.callCount
    pagedWaiting = pagedCalls == 0 ? 0 : engine.lines.pagedWaiting.values.reduce(0) { $0 + $1.all }
    holdsRequests = !engine.heldRequests.isEmpty
  }
}

extension [UInt8] {
  /// Whether this entry of a log is a page.
  var isPage: Bool { SupplementKind(of: self) == .page }
}
