import Base
import Calls
import ChannelMessages
import Loop
import TestKit

/// Serves the skill in one region with the SDK's engines, and without encryption. A result repeats its request.
final class SiteWorker: @unchecked Sendable {
  private struct Lease: Hashable {
    let queue: UInt64
    let tag: UInt64
  }

  static let key = QueueKey(id: 1, number: 1, publicKey: [1], signature: [1], wrapped: [1])
  private static let config = QueueConfig(
    identity: [1], keys: [key], maxAttempts: 100, keepSeconds: 600)
  private let region: Region
  private let link: SiteStream.Link
  private let ledger: CallLedger
  private var queues: WorkerQueues
  /// By the worker's id in each queue.
  private var streams: [UInt64: SiteStream] = [:]
  private var running: [Lease: CallLedger.Call] = [:]
  private var hasConfigured = false
  private(set) var isReady = false

  /// On the region's site.
  init(in region: Region, _ ledger: CallLedger, _ world: World) {
    self.region = region
    self.ledger = ledger
    link = SiteStream.Link(in: region, of: world)
    queues = WorkerQueues(
      ledger.skill, id: UInt64(world.random.within(1...1 << 60)),
      leaseMilliseconds: world.random.pick([5_000, 10_000]), slots: 16)
    attach(queues.main)
    link.loop.post { [self] in link.startTicks(tick) }
  }

  private func attach(_ queue: ServedQueue) {
    streams[queue.id] = SiteStream(over: link) { self.receive($0, from: queue) }
  }

  private func tick() {
    for queue in queues.all { streams[queue.id]?.tick() }
    queues.receiveTick(at: link.now)
    flush()
  }

  private func receive(_ event: SiteStream.Event, from queue: ServedQueue) {
    switch event {
    case .opened:
      if queue === queues.main { hasConfigured = false }
      queues.receiveOpened(queue, at: link.now)
    case .response(let response):
      queues.receive(response, from: queue, at: link.now)
      guard queue === queues.main, response.kind == .config else { break }
      if !exchange(&hasConfigured, with: true) {
        queue.engine.configure(Self.config)
      } else if response.config?.keys.isEmpty == false {
        queues.noteConfigured(at: link.now)
      }
    case .closed: queues.receiveClosed(queue)
    }
    flush()
  }

  private func flush() {
    repeat {
      for event in exchange(&queues.events, with: []) { run(event) }
      for queue in queues.all {
        for event in exchange(&queue.engine.events, with: []) { run(event, in: queue) }
      }
      queues.flush(at: link.now)
    } while queues.hasEvents
    for queue in queues.all {
      streams[queue.id]?.send(exchange(&queue.engine.channel.outbox, with: []))
    }
  }

  private func run(_ event: WorkerQueues.Event) {
    switch event {
    case .attach(let lane): attach(lane)
    case .detach(let lane): streams.removeValue(forKey: lane.id)?.close()
    case .laneConfig(let lane, let config):
      lane.engine.join(identity: config.identity, attempts: Int(config.maxAttempts), at: link.now)
    case .ready: isReady = true
    }
  }

  private func run(_ event: WorkerEngine.Event, in queue: ServedQueue) {
    switch event {
    case .lease(let grant):
      let lease = Lease(queue: queue.id, tag: grant.tag)
      let call = ledger.recordStart(of: grant.id, attempt: grant.attempt, in: region)
      running[lease] = call
      link.loop.schedule(after: call.work) { [self] in
        guard running.removeValue(forKey: lease) != nil else { return }
        call.isRunning = false
        queue.engine.add(grant.piece?.data ?? [], isLast: true, to: grant.tag)
        flush()
      }
    case .lost(let tag, _, _):
      running.removeValue(forKey: Lease(queue: queue.id, tag: tag))?.isRunning = false
      queue.engine.endHandler(tag)
    default: break
    }
  }
}
