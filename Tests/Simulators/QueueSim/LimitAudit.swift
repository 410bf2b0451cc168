import Base
import CallSim
import ChannelMessages

/// Holds each start and each admission of one owner to the configuration in its log, and to the starts and pauses of the owners
/// before it. It uses no code of the engine.
final class LimitAudit {
  private(set) var violation: String?
  private(set) var config = QueueConfig()
  /// The calls and routes, by id.
  private(set) var rows: [[UInt8]: QueueCall] = [:]
  private var running = 0
  /// The end of the log after the engine's latest step. A later owner has to respect the steps that its own log includes.
  var logEnd: UInt64 = 0
  /// The latest starts under a rate.
  private var starts: [(time: Instant, logEnd: UInt64)] = []
  /// The handlers' pauses that the queue must have heard of, and the end of those that it may have heard of.
  private var pauses: [(until: Instant, logEnd: UInt64)] = []
  private var possiblePause: Instant = .zero

  func throttle(until end: Instant, isCertain: Bool) {
    if isCertain, !config.identity.isEmpty { pauses.append((end, logEnd)) }
    possiblePause = max(possiblePause, end)
  }

  func endThrottle() {
    pauses = []
    possiblePause = .zero
  }

  func inherit(from former: LimitAudit, logEnd: UInt64) {
    starts = former.starts.filter { $0.logEnd <= logEnd }
    pauses = former.pauses.filter { $0.logEnd <= logEnd }
  }

  /// Takes an entry without checking it.
  func apply(_ entry: QueueEntry) {
    config = entry.config ?? config
    guard let row = entry.call else { return }
    if rows[row.id]?.holdsOrdinarySlot == true { running -= 1 }
    if row.holdsOrdinarySlot { running += 1 }
    rows[row.id] = row.state == .gone ? nil : row
  }

  func receive(_ entry: QueueEntry, isLane: Bool, at now: Now) {
    defer { apply(entry) }
    guard let row = entry.call, row.state != .gone, row.state != .route else { return }
    guard let before = rows[row.id], before.submission == row.submission else {
      if !row.control { checkAdmission(of: row) }
      return
    }
    if before.state == .leased, row.isParked, row.attempts >= before.attempts {
      violation = "a question uses up an attempt"
    }
    if row.state == .leased, before.state != .leased {
      checkStart(of: row, isLane: isLane, at: now.monotonic)
    }
    if before.state == .waiting || before.state == .leased {
      if row.attemptLimit > before.attemptLimit {
        violation = "an open call's limit of attempts rises"
      }
      let hasFailed = row.state == .failed && row.code != "cancelled" || row.outcome != .unspecified
      if row.retainsRequest != (row.keyed && hasFailed) {
        violation = "a failed job loses its request, or another call keeps its own"
      }
    }
  }

  /// Whether a limit of the whole skill may be the reason why no call starts.
  func mayHoldCallsBack(lingering: Int, at now: Instant) -> Bool {
    if config.paused || now < possiblePause { return true }
    if running + lingering > 0, now < possiblePause + .seconds(4) { return true }
    if config.maxRunning > 0, running + lingering >= config.maxRunning { return true }
    guard config.rate > 0, let last = starts.last?.time else { return false }
    return now - last <= .milliseconds(Int64(1_000 / config.rate) + Limits.queueTickMilliseconds)
  }

  private func checkStart(of row: QueueCall, isLane: Bool, at now: Instant) {
    if !config.admits(row.tenant) { violation = "a call of an excluded tenant starts" }
    if row.unanswered { violation = "a call starts without its answer" }
    if config.paused { violation = "a call starts in a paused queue" }
    if row.hasControlSlot { return }
    if pauses.contains(where: { now < $0.until }) {
      violation = "a call starts during a handler's pause"
    }
    if config.maxRunning > 0, running >= config.maxRunning {
      violation = "more than \(config.maxRunning) calls run"
    }
    starts.removeAll { now - $0.time >= .seconds(1) }
    if config.rate > 0, Double(starts.count) >= config.rate {
      violation = "\(starts.count + 1) calls start in a second at a rate of \(config.rate)"
    }
    if config.rate > 0 { starts.append((now, logEnd)) }
    if isLane, config.rate > 0 || config.maxRunning > 0 {
      violation = "a lane starts a call that the main queue cannot count"
    }
  }

  private func checkAdmission(of newcomer: QueueCall) {
    guard config.maxWaiting > 0 else { return }
    let open = rows.values.filter { [.uploading, .waiting, .leased].contains($0.state) }
    // Behind a question or a delay, calls count only against their own group.
    let heldGroups = Dictionary(grouping: open.filter { $0.place != 0 }, by: \.affinity)
      .filter { $0.value.min { $0.place < $1.place }?.notBeforeUnixMs != 0 }
    let backlog = open.count { row in
      if newcomer.tenant == QueueWorld.name.tenant, row.tenant != newcomer.tenant { return false }
      let mayBeDelayed = row.notBeforeUnixMs != 0 && row.attempts + row.uncounted == 0
      let mayBeHeld = row.affinity != newcomer.affinity && heldGroups[row.affinity] != nil
      return row.state == .uploading
        || row.state == .waiting && !mayBeDelayed && !mayBeHeld && !row.isParked
          && config.admits(row.tenant)
    }
    if backlog >= config.maxWaiting { violation = "a call joins a full backlog of \(backlog)" }
  }
}

extension QueueCall {
  var holdsOrdinarySlot: Bool { state == .leased && !hasControlSlot }
  var isParked: Bool { state == .waiting && unanswered }
}
