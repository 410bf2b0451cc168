import NodeCore

/// Decides which damaged file is repaired next. A value without I/O or clock.
struct RepairSchedule: Sendable {
  private struct Entry {
    var due: Instant
    var failedAt: Instant?
    var pause = RepairLimits.firstRetry
    var isAwaited = false
    var fault: Fault?
  }
  private var entries: [String: Entry] = [:]

  /// Takes the list of damaged files: new files are due now, missing files are forgotten.
  mutating func receiveDamaged(_ files: [String], at now: Instant) {
    let listed = Set(files)
    entries = entries.filter { listed.contains($0.key) }
    for file in files where entries[file] == nil { entries[file] = Entry(due: now) }
  }

  /// Prefers a file for which a read waits, and cuts its pause to the shortest.
  mutating func receiveRead(of file: String) {
    entries[file]?.isAwaited = true
    if let failed = entries[file]?.failedAt {
      entries[file]?.due = failed + RepairLimits.firstRetry
    }
  }

  /// Notes the end of an attempt. `fault` nil: the file is repaired.
  mutating func receiveOutcome(of file: String, _ fault: Fault?, at now: Instant) {
    guard let old = entries.removeValue(forKey: file), let fault else { return }
    let pause = min(Interval(nanoseconds: 2 * old.pause.nanoseconds), RepairLimits.lastRetry)
    entries[file] = Entry(due: now + old.pause, failedAt: now, pause: pause, fault: fault)
  }

  func nextFile(at now: Instant) -> String? {
    func rank(_ one: (key: String, value: Entry)) -> (Int, Instant, String) {
      (one.value.isAwaited ? 0 : 1, one.value.due, one.key)
    }
    return entries.filter { $0.value.due <= now }.min { rank($0) < rank($1) }?.key
  }

  /// The faults of the last attempts, by file name.
  var faults: [Fault] { entries.sorted { $0.key < $1.key }.compactMap(\.value.fault) }
}
