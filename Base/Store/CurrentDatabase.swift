internal import Base
internal import Glibc
internal import Report

/// The database that is open now. When a full disk has ended its log it is opened anew, and callers that ask for it then wait
/// until that is done.
///
/// RocksDB does not recover from a failed write: it may log the next write under the same number, or refuse all further
/// ones. Exiting instead of reopening would close every agent's stream, and leave a node without a supervisor down. A long
/// read delays the reopening.
final class CurrentDatabase: Sendable {
  private struct State {
    var database: Database?
    var waiting: [Signal] = []
  }
  private let state: Lock<State>

  init(_ database: Database) { state = Lock(State(database: database)) }

  var value: Database {
    while true {
      let signal = state.withLock { state -> Signal? in
        if state.database != nil { return nil }
        let signal = Signal()
        state.waiting.append(signal)
        return signal
      }
      if let signal { signal.wait() }
      if let database = state.withLock({ $0.database }) { return database }
    }
  }

  private func put(_ database: Database) {
    let waiting = state.withLock { state in
      defer { state.waiting = [] }
      state.database = database
      return state.waiting
    }
    for signal in waiting { signal.raise() }
  }

  enum Exchange {
    case done
    /// A reader did not end in time; the old database stays.
    case busy
    /// The database could not be opened for writing. Reads go on.
    case readOnly(RocksError)
    /// The old database did not close, or could not be opened again: callers that ask for the database wait for ever.
    case failed(String)
  }

  /// Waits until nobody uses the database, closes it and opens it anew.
  func exchange(_ options: StoreOptions) -> Exchange {
    var old = state.withLock { state in
      defer { state.database = nil }
      return state.database
    }
    var waited = 0
    while !isKnownUniquelyReferenced(&old) {
      guard let held = old else { return .failed("no database is open") }
      if waited == Limits.reopenWaitMilliseconds {
        put(held)
        return .busy
      }
      usleep(1_000)
      waited += 1
    }
    guard let last = old else { return .failed("no database is open") }
    let closed = Signal()
    WorkerThread.detach(named: "store-close") {
      last.shut()
      closed.raise()
    }
    guard closed.wait(milliseconds: Limits.reopenSeconds * 1_000) else {
      return .failed("it did not close within \(Limits.reopenSeconds) s")
    }
    do throws(RocksError) {
      put(try last.openedAnew(options))
      return .done
    } catch {
      let first = error
      do throws(RocksError) {
        put(try Database.look(last.path, options))
        return .readOnly(first)
      } catch {
        return .failed("\(first.text); and for reading: \(error.text)")
      }
    }
  }
}
