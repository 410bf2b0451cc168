package import AgentBase

/// Starts an operation, and cancels it with the error `timeout` if it has not ended in time. `timeout` nil: there is no limit.
package func withTimeout<Value>(
  _ timeout: Duration?, _ what: String, on loop: any HostLoop,
  _ done: @escaping ResultCallback<Value>,
  start: (@escaping ResultCallback<Value>) -> Cancellation
) -> Cancellation {
  guard let timeout else { return start(done) }
  let steps = Steps(done)
  let operation: Cancellation = start(steps.finish)
  let timer: Cancellation = loop.schedule(after: timeout.boundedInterval) {
    steps.finish(.failure(.timeout(what)))
  }
  steps.current = Cancellation {
    operation.cancel()
    timer.cancel()
  }
  return steps.cancellation
}
