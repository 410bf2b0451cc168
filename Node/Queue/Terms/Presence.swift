import Base

/// Whether a replica still counts for its terms. Time is in ticks, which do not pass while the node itself is stalled.
struct Presence {
  enum State {
    /// The queue may fall back to its terms.
    case steady
    /// Its terms keep their place, but the queue does not fall back to them: it is draining, paused, silent, or only just back.
    case unsteady
    /// The replica has drained and closed its stream. Its terms last a moment, as the others may be stopping too.
    case stopped
    case absent
  }

  /// A worker renews every 2 s, and gives up a silent stream after 5 s. The rest is for its next connection.
  static let absenceTicks = 10_000 / Limits.queueTickMilliseconds
  private static let stopTicks = 1_500 / Limits.queueTickMilliseconds
  private static let silenceTicks = Limits.queueSilenceMilliseconds / Limits.queueTickMilliseconds
  /// After an outage, the first replica that is back waits so long for those with newer terms.
  private static let returnTicks = 5_000 / Limits.queueTickMilliseconds

  private(set) var hasStream = true
  private var isDraining = false
  private var acceptsCalls = true
  /// Since its last renewal, or since it has stopped.
  private var silentTicks: Int64 = 0
  private var returnTicksLeft: Int64

  init(isReturning: Bool) { returnTicksLeft = isReturning ? Self.returnTicks : 0 }

  var state: State {
    if isDraining, !hasStream { return silentTicks < Self.stopTicks ? .stopped : .absent }
    if silentTicks >= Self.absenceTicks { return .absent }
    return hasStream && acceptsCalls && silentTicks < Self.silenceTicks && returnTicksLeft == 0
      ? .steady : .unsteady
  }

  var isRunning: Bool { state == .steady || state == .unsteady }
  /// The ticks for which it stays `isRunning` without a renewal.
  var runningTicksLeft: Int64 { isRunning ? Self.absenceTicks - silentTicks : 0 }

  /// Whether the state lasts for as long as the worker goes on being heard, or goes on being silent.
  func isAtRest(isHeard: Bool) -> Bool {
    guard isHeard else { return state == .absent }
    return hasStream && silentTicks < Self.silenceTicks && returnTicksLeft == 0
  }

  mutating func renew(by worker: Worker, ticksAgo: Int64 = 0) {
    if silentTicks >= Self.silenceTicks { returnTicksLeft = Self.returnTicks }
    silentTicks = ticksAgo
    hasStream = true
    isDraining = worker.isDraining
    acceptsCalls = worker.acceptsCalls
  }

  mutating func detach() {
    if hasStream, isDraining, isRunning { silentTicks = 0 }
    hasStream = false
  }

  mutating func tick() {
    silentTicks += 1
    if returnTicksLeft > 0 { returnTicksLeft -= 1 }
  }
}
