internal import Base
internal import Report

/// Jobs for a fixed number of threads, first come first served.
final class WorkQueue: Sendable {
  private struct State {
    var jobs = Fifo<@Sendable () -> Void>()
    var stopping = false
  }
  private let state = Lock(State())
  private let signal = Signal()
  private let threads = Lock<[WorkerThread]>([])

  init(named name: String, threads count: Int) {
    threads.withLock { threads in
      for index in 0..<count {
        threads.append(
          WorkerThread(named: "store-\(name)-\(index)") { [state, signal] in
            while let job = WorkQueue.next(state, signal) { job() }
          })
      }
    }
  }

  /// After `stop` the job is dropped.
  func add(_ job: @escaping @Sendable () -> Void) {
    let added = state.withLock { state in
      if state.stopping { return false }
      state.jobs.append(job)
      return true
    }
    if added { signal.raise() }
  }

  private static func next(_ state: Lock<State>, _ signal: Signal) -> (@Sendable () -> Void)? {
    while true {
      signal.wait()
      let (job, ended) = state.withLock { state -> ((@Sendable () -> Void)?, Bool) in
        (state.jobs.pop(), state.stopping)
      }
      if let job { return job }
      if ended {
        // Passed on, so that the next thread sees it too.
        signal.raise()
        return nil
      }
    }
  }

  /// Runs the queued jobs, then ends the threads.
  func stop() {
    let first = state.withLock { state in
      defer { state.stopping = true }
      return !state.stopping
    }
    guard first else { return }
    signal.raise()
    let all = threads.withLock { exchange(&$0, with: []) }
    for thread in all { thread.join() }
  }
}
