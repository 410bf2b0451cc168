import Queue
import Seeded

/// The settings of the engines of one seed, and the situations that those engines have reached.
///
/// `checkTurn` bounds the steps and effects of each call of the engine. A step is what the engine counts in
/// `QueueEngine.steps`, so the bound misses a loop that counts nothing and has no effects. It does not apply to the answers
/// that a commit releases, or while all hashes collide.
final class QueueSetup {
  let fault: QueueFault?
  var sizes = PagingSizes()
  var marks: Set<PagingMark> = []

  /// Small sizes let a few dozen calls do what millions do in production.
  init(fault: QueueFault?, isSmall: Bool, _ random: inout SimRandom) {
    self.fault = fault
    guard isSmall else { return }
    sizes.pageCalls = random.pick([1...1, 1...2, 1...4, 2...4, 2...16])
    sizes.frontCalls = random.pick([1, 1, 2, 8])
    sizes.indexedGroupCalls = random.pick([1, 4, 512])
    sizes.keyPages = random.pick([1, 3, 8])
    sizes.sliceCalls = random.pick([1, 2, 4])
    sizes.replayCalls = random.pick([1, 4, 64])
    // With less, a checkpoint's own entries would cause the next one.
    sizes.tailBytes = random.pick([8 << 10, 32 << 10, 128 << 10])
    sizes.checkpointRatio = random.pick([3, 8])
  }

  /// Draws sizes under which a queue is safe and live, but neither quick nor fair.
  func drawExtremes(_ random: inout SimRandom) {
    // The SDK's ids are truly random. So a seed repeats only if all of their hashes collide, or none.
    if random.oneIn(4) { sizes.hashMask = 0 }
    if random.oneIn(4) { sizes.callerLines = 1 }
  }

  /// The most steps, and the most effects, of one call of the engine. No term depends on the backlog.
  var turnLimit: Int {
    48 * sizes.sliceCalls + 4 * (sizes.pageCalls.upperBound + sizes.frontCalls) + 8 * sizes.keyPages
      + 32
  }

  /// Returns a violation.
  func checkTurn(_ kind: String, from before: TurnGauges, to after: TurnGauges) -> String? {
    if after.pagedCalls > before.pagedCalls { marks.insert(.pageOut) }
    if after.pagedWaiting < before.pagedWaiting { marks.insert(.waitingCallPagedIn) }
    if after.holdsRequests { marks.insert(.requestHeld) }
    let steps = after.steps - before.steps
    let effects = after.effects - before.effects
    // If all hashes collide, each lookup has to read all pages.
    guard max(steps, effects) > turnLimit, sizes.hashMask != 0 else { return nil }
    return "a turn of \(kind) has \(steps) steps and \(effects) effects, and may have \(turnLimit)"
  }
}
