import Engine
import NodeCore
import Queue

/// Hands the reads of one loop's queues to the store's reader threads, a few at a time and in turn among the tenants.
final class ReadScheduler: @unchecked Sendable {
  typealias Reply = @Sendable (Result<LogReader.Entries, Fault>) -> Void
  private typealias Request = (read: LogRead, queue: HostedQueue, done: Reply)

  /// The cost of a read in a large log, and the bytes of a smaller log that cost 1.
  private static let largestCost: Int = 16
  private static let bytesOfCost: Int = 16 << 10

  private let node: NodeContext
  private let loop: EventLoop
  private let planner: TurnPlanner
  /// A read is in flight until its queue has taken the entries, which bounds their memory too.
  private var requests = FairQueue<Request>(limitOfTenant: 2 * largestCost, limit: 6 * largestCost)

  init(of node: NodeContext, on loop: EventLoop, planner: TurnPlanner) {
    self.node = node
    self.loop = loop
    self.planner = planner
  }

  /// `done` runs on the loop, unless the queue has been dropped.
  func add(_ read: LogRead, of queue: HostedQueue, _ done: @escaping Reply) {
    let cost: Int = min(queue.log.storedBytes / Self.bytesOfCost + 1, Self.largestCost)
    requests.add((read, queue, done), of: queue.record.tenant, cost: cost)
    startReads()
  }

  private func startReads() {
    while let (request, tenant, cost) = requests.start() {
      if request.queue.isDropped {
        requests.finish(cost: cost, of: tenant)
      } else {
        start(request, of: tenant, cost: cost)
      }
    }
  }

  private func start(_ request: Request, of tenant: TenantID, cost: Int) {
    node.readRepairing { [channel = request.queue.log.channel] (store) throws(Fault) in
      try LogReader(channel: channel, store: store).read(request.read)
    } then: { [self] _, entries in
      loop.post { [self] in
        planner.add(request.queue.isAwaited ? .awaited : .background, of: tenant) {
          [unowned self] in
          requests.finish(cost: cost, of: tenant)
          startReads()
          if !request.queue.isDropped { request.done(entries) }
        }
      }
    }
  }
}
