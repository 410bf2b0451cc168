import NodeCore

/// A loop's timer that fires at the earliest of the times that it was set to.
final class LoopAlarm {
  private let loop: EventLoop
  private let fire: () -> Void
  private var pending: (time: Instant, id: TimerID)?

  init(on loop: EventLoop, fire: @escaping () -> Void) {
    self.loop = loop
    self.fire = fire
  }

  func set(by time: Instant?) {
    guard let time, time < pending?.time ?? .distantFuture else { return }
    if let pending { loop.cancel(pending.id) }
    let id: TimerID = loop.schedule(after: time - loop.now.monotonic) { [self] in
      pending = nil
      fire()
    }
    pending = (time, id)
  }
}
