package import AgentBase
internal import Base

package typealias ResultCallback<Value> = (Result<Value, AgentError>) -> Void

/// The callbacks that wait for one shared result. The program's open calls bound their number.
package final class Waiters<Value> {
  private var callbacks: [UInt64: (Value) -> Void] = [:]
  private var lastNumber: UInt64 = 0

  package init() {}

  var isEmpty: Bool { callbacks.isEmpty }

  package func add(_ callback: @escaping (Value) -> Void) -> Cancellation {
    lastNumber += 1
    callbacks[lastNumber] = callback
    return Cancellation { [self, lastNumber] in callbacks[lastNumber] = nil }
  }

  /// Calls back in the order of arrival. A callback that is added meanwhile waits for the next result.
  package func resume(with value: Value) {
    for number in callbacks.keys.sorted() { callbacks.removeValue(forKey: number)?(value) }
  }

  package func removeAll() { callbacks = [:] }
}

/// An operation of several steps, of which one runs at a time. The first error ends it.
package final class Steps<Value> {
  /// Cancels the step that runs.
  package var current = Cancellation()
  private var done: ResultCallback<Value>?

  package init(_ done: @escaping ResultCallback<Value>) { self.done = done }

  package var cancellation: Cancellation {
    Cancellation { [self] in
      done = nil
      current.cancelAndClear()
    }
  }

  package func finish(_ result: Result<Value, AgentError>) {
    current.cancelAndClear()
    done.take()?(result)
  }

  /// Returns the callback of a step, which goes on with `next`.
  package func then<Part>(_ next: @escaping (Part) -> Void) -> ResultCallback<Part> {
    { [self] result in
      switch result {
      case .success(let part): next(part)
      case .failure(let error): finish(.failure(error))
      }
    }
  }
}

extension Cancellation {
  /// Also releases what the cancellation holds, which may hold its owner.
  package mutating func cancelAndClear() { exchange(&self, with: Cancellation()).cancel() }
}

extension HostLoop {
  /// Returns half to all of the pause, so that agents that have failed together do not retry together.
  func jittered(_ pause: Interval) -> Interval { pause.scaled(by: 0.5 + randomFraction() / 2) }

  /// Runs the work once the present callback has returned.
  @discardableResult
  package func soon(_ work: @escaping () -> Void) -> Cancellation {
    schedule(after: .seconds(0), work)
  }
}
