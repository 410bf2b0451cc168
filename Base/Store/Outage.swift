internal import Base
internal import Glibc
internal import NodeLog
internal import Report

/// A time in which the disk takes no writes: no room, no quota, or a file system that became read-only.
struct Outage {
  /// The fault that callers get during the outage.
  let fault: Fault
  /// When the next trial is due, and how long it is from one to the next, in milliseconds of the monotonic clock.
  var next: Int
  var wait: Int
  var ended: Int?

  init(_ cause: Fault, after last: Outage?, now: Int) {
    let code: FaultCode =
      cause.code == .diskFull ? .diskFull : cause.isDiskOutage ? .unavailable : .internal
    let what = code == .diskFull ? "the disk has no free space" : "the disk accepts no writes"
    fault = Fault(
      code,
      "\(what): writes are refused until a trial write succeeds, reads go on (\(cause.detail))",
      reason: cause.reason)
    // After an outage that ended moments ago the wait doubles: when room is gone right after a trial found it, trials cost more
    // than they bring.
    wait = Limits.spaceProbeMilliseconds
    if let last, let ended = last.ended, now - ended < 4 * Limits.spaceProbeMaxMilliseconds {
      wait = min(last.wait * 2, Limits.spaceProbeMaxMilliseconds)
    }
    next = now + wait
  }
}

extension Committer {
  /// Refuses writes as of now.
  func beginOutage(_ cause: Fault) -> Fault {
    let begun = outage ?? Outage(cause, after: lastOutage, now: monotonicMilliseconds())
    outage = begun
    figures.withLock { $0.problem = begun.fault }
    options.onNote("\(path): \(begun.fault.detail)")
    return begun.fault
  }

  /// True when there is no outage, or when it has just ended: trial writes went through.
  func endOutage() -> Bool {
    guard var ending = outage else { return true }
    let now = monotonicMilliseconds()
    guard now >= ending.next else { return false }
    ending.next = now + ending.wait
    outage = ending
    guard hasFreeSpace() else { return false }
    ending.ended = monotonicMilliseconds()
    lastOutage = ending
    outage = nil
    figures.withLock { $0.problem = nil }
    options.onNote("\(path): the disk accepts writes again")
    return true
  }

  /// Whether the log and the head mark take a trial write.
  private func hasFreeSpace() -> Bool {
    if !log.hasFreeSpace(for: 0), log.unflushedCount >= Limits.logSegments { return false }
    var mark = mark
    mark.sequence = figures.withLock { $0.written }
    guard headFile.write(mark) else { return false }
    return (try? log.probeSpace(Limits.spaceProbeBytes)) != nil
  }
}

func monotonicMilliseconds() -> Int { monotonicNanoseconds() / 1_000_000 }

func monotonicNanoseconds() -> Int {
  var now = timespec()
  clock_gettime(CLOCK_MONOTONIC, &now)
  return now.tv_sec * 1_000_000_000 + now.tv_nsec
}
