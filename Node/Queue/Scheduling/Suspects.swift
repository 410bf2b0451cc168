import Base
import CallRules
import ChannelMessages

/// Spreads the calls that have lost a worker, since one of them may have crashed it.
///
/// Such a *suspect* goes to a worker without another suspect. That rule alone would run the 1,000 long calls of a killed
/// worker one after the other, so after `Limits.queueApartSeconds` a suspect accepts others beside it. Each loss narrows
/// the search for the guilty call sixteenfold. The suspicion then ends as TCP's slow start does: each suspect that proves
/// harmless on a worker makes space for two more there. It proves so by its answer, or by outlasting its probation.
///
/// A fresh call could still crash a suspect's last attempt. After two losses, the worker of that attempt therefore gets no
/// other ordinary call for up to half a lease (`Worker.reserve`), and gives its ordinary handlers a quarter of a lease to
/// end. A control call reserves no worker.
///
/// Each queue and lane knows only its own suspects. So a poison call in one of them can use up the attempts of a control
/// call in another.
struct Suspects {
  /// By worker: the suspects that have answered since the queue last lost a worker.
  private var answered: [UInt64: Int] = [:]

  mutating func noteLoss() { answered = [:] }

  mutating func noteAnswer(to call: Call) {
    if call.row.losses > 0 { answered[call.row.worker, default: 0] += 1 }
  }

  /// `isApart`: the call has not waited long enough to accept any other suspect.
  static func kind(of call: Call, isApart: Bool, under config: QueueConfig) -> Track.Kind {
    isSole(call, config) ? .soleSuspect : .suspect(slotsEach: isApart ? .max : slotsEach(of: call))
  }

  /// Whether the suspects on a worker would stay far enough apart with a call of this track. `usualTime`: of one run.
  func admit(
    _ track: Track, to worker: Worker, in table: CallTable, usualTime: Interval?, at now: Instant
  ) -> Bool {
    var others: Set<Call> = table.suspects[worker.id] ?? []
    if track.isNested {
      // A handler that waits for a nested call cannot prove anything before that call has run.
      let parents = Set(table.nested.lazy.map(\.row.parent))
      others = others.filter { !parents.contains($0.row.lease) }
    }
    if others.isEmpty { return true }
    guard case .suspect(let own) = track.kind,
      !others.contains(where: { Self.isSole($0, table.config) })
    else { return false }
    // A control call may have to interrupt another suspect, so only the calls in ordinary slots are spread.
    let spread: Set<Call> = others.filter { !$0.row.hasControlSlot }
    if track.slot == .control || spread.isEmpty { return true }
    if own == .max { return false }
    let unproven: Set<Call> = spread.filter { Self.isOnProbation($0, usualTime, at: now) }
    let proven: Int = spread.count - unproven.count + answered[worker.id, default: 0]
    if unproven.count <= proven { return true }
    let each: Int = worker.slots / (unproven.count - proven + 1)
    return own <= each && unproven.allSatisfy { Self.slotsEach(of: $0) <= each }
  }

  /// Whether the call runs without another suspect beside it, in either kind of slot. The last attempt does.
  private static func isSole(_ call: Call, _ config: QueueConfig) -> Bool {
    call.row.attempt(under: config).isSpent
  }

  private static func slotsEach(of call: Call) -> Int { 1 << (4 * min(call.row.losses - 1, 3)) }

  /// The probation doubles with each further loss, so that in the end a harmless call finishes before the guilty one joins it.
  private static func isOnProbation(_ call: Call, _ usualTime: Interval?, at now: Instant) -> Bool {
    guard let start = call.attempt?.startedAt else { return false }
    let least: Interval = .seconds(Limits.queueApartSeconds)
    let first: Int64 = max(least.nanoseconds, 2 * (usualTime?.nanoseconds ?? 0))
    return (now - start).nanoseconds >> (max(call.row.losses, 2) - 2) < first
  }
}
