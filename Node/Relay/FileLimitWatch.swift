import NodeCore
import Synchronization

/// Tells the operator that connections are refused at the limit on open files. On loop 0.
struct FileLimitWatch {
  private static let check = "files"
  private var refused = TransportCounts.shared.refusedAtFileLimit.load(ordering: .relaxed)
  /// The time of the last refusal; nil: nothing is being reported.
  private var lastRefusal: Instant?

  /// Once a second.
  mutating func look(at now: Instant, _ problems: Problems, _ log: Log) {
    let total = TransportCounts.shared.refusedAtFileLimit.load(ordering: .relaxed)
    if total > refused {
      let limit = ProcessFacts.descriptorLimit()
      if lastRefusal == nil {
        log.warn("connections are refused at the limit on open files", ["limit": .of(limit)])
      }
      problems.say(
        Self.check, isWarning: true, "connections were refused at the limit of \(limit) open files",
        cure: "raise LimitNOFILE of the service (or ulimit -Hn), and restart the node")
      refused = total
      lastRefusal = now
    } else if let lastRefusal, now - lastRefusal > NodeLimits.fileLimitWarningInterval {
      log.info("connections are no longer refused at the limit on open files")
      problems.end(Self.check)
      self.lastRefusal = nil
    }
  }
}
