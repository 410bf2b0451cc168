import Base
import Calls
import ChannelMessages
import Seeded

/// The host of a real `WorkerQueues`.
final class LaneWorker {
  private struct Handler {
    let tag: UInt64
    let queue: ServedQueue
    /// nil: the lease is lost, and the handler is ending.
    var call: LaneAudit.Call?
    var endsAt: Instant
  }

  static let slots = 3

  let region: String
  let path = LanePath()
  /// It speaks revision 1, and so closes the lanes.
  let isOld: Bool
  private let cluster: LaneCluster
  private var queues: WorkerQueues
  private var links: [ObjectIdentifier: LaneLink] = [:]
  private var handlers: [Handler] = []

  init(in region: String, lease: UInt64, isOld: Bool = false, of cluster: LaneCluster) {
    self.region = region
    self.isOld = isOld
    self.cluster = cluster
    queues = WorkerQueues(
      QueueWorld.name, id: cluster.random.next() | 1, leaseMilliseconds: lease, slots: Self.slots)
  }

  func crash() {
    for link in links.values { link.isGivenUp = true }
    for call in handlers.compactMap(\.call) { cluster.audit.noteStop(of: call) }
  }

  func advance() {
    let now = cluster.time
    if cluster.ticks { queues.receiveTick(at: now) }
    for queue in queues.all { receive(from: queue) }
    runEvents()
    endHandlers()
    queues.flush(at: now)
    runEvents()
    for queue in queues.all {
      for var request in exchange(&queue.engine.channel.outbox, with: []) {
        if isOld, request.kind == .open { request.revision = 1 }
        links[ObjectIdentifier(queue)]?.send(request, at: now)
      }
    }
  }

  private func receive(from queue: ServedQueue) {
    let key = ObjectIdentifier(queue)
    if let responses = links[key]?.takeResponses(at: cluster.time) {
      for response in responses {
        queues.receive(response, from: queue, at: cluster.time)
        if queue === queues.main, response.rank != 0 { queues.noteConfigured(at: cluster.time) }
      }
    } else if links.removeValue(forKey: key) != nil {
      queues.receiveClosed(queue)
    } else if cluster.ticks {
      links[key] = cluster.connect(to: queue.name, from: region, path: path, namesLane: !isOld)
      queues.receiveOpened(queue, at: cluster.time)
      guard queue === queues.main else { return }
      queue.engine.configure(
        QueueConfig(
          identity: [1], keys: [QueueWorld.key], maxAttempts: cluster.audit.attempts,
          keepSeconds: 3_600))
    }
  }

  private func runEvents() {
    for event in exchange(&queues.events, with: []) {
      switch event {
      case .laneConfig(let lane, let config):
        lane.engine.join(
          identity: config.identity, attempts: Int(config.maxAttempts), at: cluster.time)
      case .detach(let lane): links.removeValue(forKey: ObjectIdentifier(lane))?.isGivenUp = true
      default: break
      }
    }
    for queue in queues.all {
      for event in exchange(&queue.engine.events, with: []) { run(event, of: queue) }
    }
  }

  private func run(_ event: WorkerEngine.Event, of queue: ServedQueue) {
    let audit = cluster.audit
    switch event {
    case .lease(let lease):
      let call = audit[UInt64(bigEndianBytes: lease.id.prefix(8))]
      let duration =
        call.starts.count < 2 && !cluster.isCalm ? call.duration : min(call.duration, .seconds(2))
      audit.noteStart(of: call, attempt: lease.attempt, in: region)
      handlers.append(
        Handler(tag: lease.tag, queue: queue, call: call, endsAt: cluster.time + duration))
      if handlers.count > Self.slots {
        audit.violate("a worker runs more handlers than it has slots")
      }
    case .lost(let tag, _, _):
      guard let index = handlers.firstIndex(where: { $0.tag == tag }),
        let call = handlers[index].call.take()
      else { return audit.violate("a worker loses a lease that has no handler") }
      audit.noteStop(of: call)
      handlers[index].endsAt = cluster.later(0...500)
    default: break
    }
  }

  private func endHandlers() {
    for handler in handlers where handler.endsAt <= cluster.time {
      if let call = handler.call {
        cluster.audit.noteStop(of: call)
        handler.queue.engine.add(call.id, isLast: true, to: handler.tag)
      } else {
        handler.queue.engine.endHandler(handler.tag)
      }
    }
    handlers.removeAll { $0.endsAt <= cluster.time }
  }
}
