internal import Base
internal import Loop
internal import TaskMessages
internal import Tasks

extension TaskHost {
  /// Calls `done` with the task once it has ended or asks for something, or after so many seconds as it is then. nil: the task is
  /// not known.
  func wait(
    for id: String, seconds: Int64, _ done: @escaping (AnycastTask?) -> Void
  ) {
    let made = run { engine, _, _ throws(TaskFault) in try engine.subscribeToUpdates(of: id) }
    guard case .success(let subscription) = made else { return done(nil) }
    var timer = TimerID.none
    var isOver = false
    let end = { [self] in
      if isOver { return }
      isOver = true
      loop.cancel(timer)
      leave(subscription)
      done(try? run { engine, _, _ throws(TaskFault) in try engine.task(id) }.get())
    }
    timer = loop.schedule(after: .seconds(seconds), end)
    follow(subscription) { [self] in
      while case .success(let news?) = run({ engine, now, effects in
        engine.next(for: subscription, at: now, into: &effects)
      }) {
        guard case .update(let update) = news else { return end() }
        if ![.submitted, .working].contains(update.status) { return end() }
      }
    }
  }
}
