import NodeCore
import Queue

/// The operators' commands that wait for one queue: for its load, for a search of its pages, or for a change to be durable.
struct QueueCommands {
  var loads: [(Result<HostedQueue, Fault>) -> Void] = []
  /// By their tokens.
  var searches: [UInt64: (Result<PagedRows, Fault>) -> Void] = [:]
  var changes: [UInt64: (Result<Int, Fault>) -> Void] = [:]

  var isEmpty: Bool { loads.isEmpty && searches.isEmpty && changes.isEmpty }

  func fail(_ fault: Fault) {
    for done in loads { done(.failure(fault)) }
    for token in searches.keys.sorted() { searches[token]?(.failure(fault)) }
    for token in changes.keys.sorted() { changes[token]?(.failure(fault)) }
  }
}
