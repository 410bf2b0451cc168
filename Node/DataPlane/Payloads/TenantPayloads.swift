import Grpc
import Http
import NodeCore

/// Keeps one tenant's streams and reads on one loop within its `PayloadShare`. `PayloadBudget` gives the reasons.
final class TenantPayloads {
  /// The time between reviews while a stream or a read waits, and otherwise.
  private static let busyPeriod: Interval = .milliseconds(10)
  private static let calmPeriod: Interval = .milliseconds(100)
  /// A stream that holds up its tenant and moves nothing for this long is closed.
  private static let stallTimeout: Interval = .seconds(10)
  /// The time after which a silent stream loses its turn, and between two turns for the stream that has waited longest.
  private static let turnTimeout: Interval = .milliseconds(500)
  /// The bytes that a resumed stream is expected to send at once.
  private static let burstBytes: Int = 1 << 20

  private let name: String
  /// Shards live as long as their node.
  @safe private unowned(unsafe) let shard: Shard
  private var meters: [PayloadMeter] = []
  /// The stream that goes on while the tenant's incomplete messages fill their allowance.
  private var favoured: PayloadMeter?
  private var nextTurnAt: Instant = .zero
  private var reads = Fifo<() -> Void>()
  private var timer: (id: TimerID, period: Interval)?

  init(_ name: String, on shard: Shard) {
    self.name = name
    self.shard = shard
  }

  private var share: PayloadShare { shard.node.memory.payloadShare(of: name) }
  private var now: Instant { shard.loop.now.monotonic }

  private func share(for meter: PayloadMeter) -> PayloadShare {
    shard.node.memory.payloadShare(of: name, calling: meter.stream.calledTenant)
  }

  func replace(_ old: PayloadBytes, with new: PayloadBytes) {
    shard.node.memory.replace(old, with: new, of: name)
  }

  // MARK: inputs

  func add(_ stream: any PayloadStream) -> PayloadMeter {
    let meter = PayloadMeter(stream, of: self, at: now)
    meters.append(meter)
    return meter
  }

  /// As in `meterPayloads`.
  func update(_ meter: PayloadMeter, hasReceived: Bool) {
    let before: PayloadBytes = meter.counted
    meter.measure(at: now)
    guard hasReceived || meter.counted != before || timer == nil else { return }
    let share: PayloadShare = share(for: meter)
    if hasReceived {
      meter.stream.pace(by: share, mayArrive: share.admitsArrivals || meter === favoured)
    }
    // One turn can send a result to hundreds of readers, so this does not wait for the review.
    if share.isOverflowing { shedLargest() }
    scheduleReview(after: meter.stream.isSlowed ? Self.busyPeriod : Self.calmPeriod)
  }

  var hasWaitingReads: Bool { !reads.isEmpty }

  /// `start` counts the read. A queue has at most four.
  func awaitRead(_ start: @escaping () -> Void) {
    reads.append(start)
    scheduleReview(after: Self.busyPeriod)
  }

  func startReads() {
    while !reads.isEmpty, share.admitsRead { reads.pop()?() }
  }

  // MARK: reviews

  private func scheduleReview(after period: Interval) {
    if let timer {
      if timer.period <= period { return }
      shard.loop.cancel(timer.id)
    }
    timer = (shard.loop.schedule(after: period) { [self] in review() }, period)
  }

  private func review() {
    timer = nil
    for meter in meters { meter.measure(at: now) }
    shedStreams()
    for meter in meters where meter.isIdle { meter.stream.meter = nil }
    meters.removeAll { $0.isIdle }
    resumeStreams()
    startReads()
    if hasWaitingReads || meters.contains(where: { $0.stream.isSlowed }) {
      scheduleReview(after: Self.busyPeriod)
    } else if !meters.isEmpty {
      scheduleReview(after: Self.calmPeriod)
    } else {
      shard.payloads.forget(name)
    }
  }

  private func shedStreams() {
    for meter in meters
    where now - meter.activeAt > Self.stallTimeout && share.isHeldUp(by: meter.counted) {
      shed(meter, .stalledPayloads(of: name))
    }
    if share.isOverflowing { shedLargest() }
  }

  private func shedLargest() {
    for meter in meters { meter.measure(at: now) }
    for meter in meters.sorted(by: { $0.counted.total > $1.counted.total }) {
      guard meter.counted.total > 0, share.isOverflowing else { return }
      shed(meter, .tooManyPayloads(of: name))
    }
  }

  private func shed(_ meter: PayloadMeter, _ fault: Fault) {
    meter.noteShed()
    shard.payloads.shed(meter.stream, of: name, fault)
  }

  private func resumeStreams() {
    // Turns among all streams would leave each with incomplete messages. The one with the most is nearest to freeing some.
    favoured = meters.filter { now - $0.activeAt < Self.turnTimeout && !$0.stream.isPaused }
      .max { $0.counted.arriving < $1.counted.arriving }
    let before: PayloadShare = share
    var freeBytes: Int = before.allowance - before.used.arriving
    if now >= nextTurnAt {
      nextTurnAt = now + Self.turnTimeout
      freeBytes = max(freeBytes, 1)
    }
    for meter in meters.filter({ $0.stream.isSlowed }).sorted(by: { $0.movedAt < $1.movedAt }) {
      guard meter.stream.call.isOpen else { continue }
      meter.stream.pace(by: share(for: meter), mayArrive: freeBytes > 0 || meter === favoured)
      if !meter.stream.isSlowed { freeBytes -= Self.burstBytes }
    }
  }
}
