import AdminMessages
import NodeCore

/// A test of files runs on demand, on a thread of its own. A file system that hangs costs that one thread, and delays no
/// report for longer than `timeout`. The state belongs to `loop`.
final class BlockingTest: @unchecked Sendable {
  typealias Reply = @Sendable ([AdminTrouble]) -> Void

  /// Another node waits 3 s for a report.
  private static let timeout: Interval = .seconds(2)
  /// A result of up to this age stands in for one that is late.
  private static let resultLife: Interval = .seconds(30)

  private let loop: EventLoop
  private let overdue: AdminTrouble
  private let work: @Sendable () -> [AdminTrouble]
  private let runs: SharedSurvey<Void> = SharedSurvey()
  private var runningSince: Instant?
  private var latest: (problems: [AdminTrouble], at: Instant)?

  /// `overdue` is reported while there is no recent result.
  init(on loop: EventLoop, overdue: AdminTrouble, work: @escaping @Sendable () -> [AdminTrouble]) {
    self.loop = loop
    self.overdue = overdue
    self.work = work
  }

  /// Replies once, on the loop. A result that is younger than `reuse` is not made again.
  func run(reuse: Interval, _ reply: @escaping Reply) {
    if let problems = result(within: reuse) { return reply(problems) }
    let pending: Guarded<Reply?> = Guarded(reply)
    let answer: @Sendable () -> Void = { [self] in
      pending.value.take()?(result(within: Self.resultLife) ?? [overdue])
    }
    if let runningSince, loop.now.monotonic - runningSince > Self.timeout { return answer() }
    loop.schedule(after: Self.timeout, answer)
    runs.request({ _ in answer() }, survey: { [self] done in begin { done(()) } })
  }

  private func result(within age: Interval) -> [AdminTrouble]? {
    latest.flatMap { loop.now.monotonic - $0.at < age ? $0.problems : nil }
  }

  private func begin(_ done: @escaping @Sendable () -> Void) {
    runningSince = loop.now.monotonic
    WorkerThread.detach(named: "self-test") { [self] in
      let problems: [AdminTrouble] = work()
      loop.post { [self] in
        runningSince = nil
        latest = (problems, loop.now.monotonic)
        done()
      }
    }
  }
}
