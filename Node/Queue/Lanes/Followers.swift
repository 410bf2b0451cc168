import Base

/// The lanes that follow a main queue, and what the queue has last said about lanes.
struct Followers {
  /// The clients that need a new CONFIG.
  struct Audience {
    var callers = false
    var workers = false
    var followers = false
  }

  /// The regions whose lanes have callers, in order.
  private(set) var lanesInUse: [String] = []
  /// All calls use the main queue.
  private(set) var areLanesClosed = false
  /// By stream. During a lane's failover, a region can have two.
  private var lanes: [UInt64: (region: String, hasCallers: Bool)] = [:]
  private var workerCount = 0
  /// A flapping worker causes one CONFIG a second at most.
  private var recountAt = Instant.zero

  var count: Int { lanes.count }

  func contains(_ id: UInt64) -> Bool { lanes[id] != nil }

  mutating func add(_ id: UInt64, region: String, hasCallers: Bool) {
    lanes[id] = (region, hasCallers)
  }

  mutating func update(_ id: UInt64, hasCallers: Bool) { lanes[id]?.hasCallers = hasCallers }
  mutating func remove(_ id: UInt64) { lanes[id] = nil }

  /// Whether the lanes have heard the present number of workers.
  func isAtRest(_ pool: WorkerPool, at now: Instant) -> Bool {
    workerCount == countWorkers(in: pool, at: now)
  }

  private func countWorkers(in pool: WorkerPool, at now: Instant) -> Int {
    lanes.isEmpty ? 0 : pool.healthy(at: now).count
  }

  /// Takes in the changes of lanes and workers. Returns nil if they concern nobody.
  mutating func review(_ pool: WorkerPool, closesLanes: Bool, at now: Instant) -> Audience? {
    let inUse = Set(lanes.values.filter(\.hasCallers).map(\.region)).sorted()
    var audience = Audience()
    audience.workers = exchange(&lanesInUse, with: inUse) != inUse
    audience.callers = exchange(&areLanesClosed, with: closesLanes) != areLanesClosed
    audience.followers = audience.callers
    let healthy = countWorkers(in: pool, at: now)
    if healthy != workerCount, now >= recountAt {
      workerCount = healthy
      recountAt = now + .seconds(1)
      audience.followers = true
    }
    return audience.workers || audience.followers ? audience : nil
  }
}
