import Base
import ChannelMessages

/// The handles that wait until one or more queues have answered a ping.
struct Probes {
  private struct Probe {
    let handle: Int64
    let queue: CallerQueue
    let deadline: Instant
    /// That of the ping; nil: the queue has no stream yet.
    var stamp: UInt64?
  }

  private var open: [Probe] = []

  var isEmpty: Bool { open.isEmpty }

  mutating func add(_ handle: Int64, of queue: CallerQueue, deadline: Instant) {
    let stamp = queue.engine.channel.isOpen ? queue.engine.ping(listsWorkers: true) : nil
    open.append(Probe(handle: handle, queue: queue, deadline: deadline, stamp: stamp))
  }

  mutating func receiveOpened(_ queue: CallerQueue) {
    guard open.contains(where: { $0.queue === queue }) else { return }
    let stamp = queue.engine.ping(listsWorkers: true)
    for index in open.indices where open[index].queue === queue { open[index].stamp = stamp }
  }

  mutating func receive(_ renewed: QueueResponse, of queue: CallerQueue) -> [CallDispatcher.Effect]
  {
    let exists = queue.config?.identity.isEmpty == false
    if open.isEmpty { return [] }
    let workers: Int = Int(clamping: renewed.workers)
    let addresses: [UInt64] =
      queue.engine.hasAddresses
      ? Array(renewed.addresses.prefix(Limits.queueAddresses))
      : Array(repeating: 0, count: min(workers, Limits.queueAddresses))
    return take { $0.queue === queue && $0.stamp ?? .max <= renewed.stamp }
      .map { .probed($0, exists: exists, workers: workers, addresses: addresses) }
  }

  mutating func receiveTick(at now: Instant) -> [CallDispatcher.Effect] {
    for probe in open { probe.queue.isAwaited = true }
    return take { $0.deadline <= now }.map { .probeTimedOut($0) }
  }

  /// Removes probes, and returns the handles that have none left.
  private mutating func take(where isOver: (Probe) -> Bool) -> [Int64] {
    let over = Set(open.filter(isOver).map { $0.handle })
    open.removeAll(where: isOver)
    return over.subtracting(open.map { $0.handle }).sorted()
  }
}
