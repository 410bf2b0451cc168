public import AdminMessages
import Base

extension AdminQueueActivity {
  /// Joins the answers of a skill's main queue and its lanes, and keeps the newest `limit` calls.
  public init(merging parts: [Self], limit: Int) {
    self.init()
    workers = Array(parts.flatMap(\.workers).mergedByWorker.prefix(Limits.queueListRows))
    let all = parts.flatMap(\.calls).mergedByCall
    calls = Array(all.prefix(max(limit, 0)))
    moreCalls = calls.count < all.count || parts.contains(where: \.moreCalls)
    series = Dictionary(parts.flatMap(\.series).map { ($0.startUnixNs, $0) }) { $0.adding($1) }
      .values.sorted { $0.startUnixNs < $1.startUnixNs }
    historyOff = parts.contains(where: \.historyOff)
  }
}

extension [AdminQueueWorker] {
  /// One row for each worker, the gravest state first.
  var mergedByWorker: Self {
    let byID = Dictionary(map { ($0.id, $0) }) { $0.merged(with: $1) }
    let ranked = byID.values.map { (key: ($0.rank, $0.name, $0.id), worker: $0) }
    return ranked.sorted { $0.key < $1.key }.map(\.worker)
  }
}

extension AdminQueueWorker {
  /// Returns the command that retries the jobs which have failed at this worker's version.
  func retryCommand(in queue: String) -> String {
    let filter = version.isEmpty ? "" : " --worker-version \(ShellWord.quote(version))"
    return "posthouse queue retry \(queue) --failed\(filter)"
  }

  fileprivate var rank: Int { WorkerState.allCases.firstIndex { $0.rawValue == state } ?? 0 }

  /// The gravest state holds, as in the figures. A worker leaves unused lanes, so it is gone only if it has left all queues.
  fileprivate func merged(with other: Self) -> Self {
    var sum = rank <= other.rank ? self : other
    sum.slots = max(slots, other.slots)
    sum.running = running &+ other.running
    sum.firstSeenUnixNs = min(firstSeenUnixNs, other.firstSeenUnixNs)
    sum.lastSeenUnixNs = max(lastSeenUnixNs, other.lastSeenUnixNs)
    sum.answered = answered &+ other.answered
    sum.errors = errors &+ other.errors
    sum.lostLeases = lostLeases &+ other.lostLeases
    return sum
  }
}
