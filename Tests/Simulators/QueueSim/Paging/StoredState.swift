import Base
import ChannelMessages
import Codec

@testable import Queue

/// The durable state of an engine, in a form that does not show which calls are paged.
///
/// After each load, it must equal the state after a full replay of the log.
struct StoredState {
  private var calls: [[UInt8]: QueueStoredCall] = [:]
  private var sums = QueueCheckpoint()
  private var violation: String?

  /// Compares an engine with a replay of its whole log, and with the newest row of each call. Returns a violation.
  static func check(
    _ engine: QueueEngine, against log: SimLog, rows: [[UInt8]: QueueCall], at now: Now
  ) -> String? {
    let state = StoredState(of: engine, log)
    if let violation = state.violation { return violation }
    if state.calls.compactMapValues(\.row) != rows {
      return "the queue's \(state.calls.count) calls differ from the \(rows.count) in its log"
    }
    let host = InstantHost(log.copy(), of: engine.name, usesCheckpoint: false, at: now)
    guard host.load(within: 100_000, at: now) else { return "a full replay does not end" }
    if let fault = host.failure { return "a full replay fails: \(fault)" }
    let replayed = StoredState(of: host.engine, host.log)
    if state.calls != replayed.calls { return "a full replay finds other calls or pieces" }
    if state.sums != replayed.sums {
      return "a full replay has \(replayed.sums), not \(state.sums)"
    }
    if engine.config != host.engine.config { return "a full replay finds another configuration" }
    return replayed.violation
  }

  private init(of engine: QueueEngine, _ log: SimLog) {
    engine.table.sums.store(in: &sums)
    for call in engine.table.calls.all { add(call.stored) }
    for case let page? in engine.table.pages.all { add(page, of: engine.table.pages, log) }
  }

  private mutating func add(_ page: Page, of table: PageTable, _ log: SimLog) {
    let contents = try? QueueSupplement(decoding: log.entry(at: page.sequence)?.bytes ?? []).page
    for slot in page.liveSlots {
      guard let call = contents?[slot], let id = call.row?.id,
        table.candidates(id: id).contains(where: { $0.page === page && $0.index == slot })
      else { return violation = "slot \(slot) of page \(page.sequence) cannot be found" }
      add(call)
    }
  }

  private mutating func add(_ call: QueueStoredCall) {
    let essence = QueueStoredCall(
      row: call.row, place: withoutOffsets(call.place), inputs: withoutOffsets(call.inputs),
      outputs: withoutOffsets(call.outputs), inputCost: call.inputCost, outputCost: call.outputCost,
      saved: withoutOffsets(call.saved), draft: withoutOffsets(call.draft),
      savedCost: call.savedCost, draftCost: call.draftCost)
    if calls.updateValue(essence, forKey: call.row?.id ?? []) != nil {
      violation = "the queue has a call twice"
    }
  }

  /// Each replay counts the offsets from a start of its own.
  private func withoutOffsets(_ places: [UInt64]) -> [UInt64] {
    places.indices.filter { $0 % LogPlace.numberCount != 1 }.map { places[$0] }
  }
}
