import AgentBase
package import Base

import class Report.Lock

/// The part of a lease that threads share. It decides the race between a program that starts the handler and a worker that gives
/// the call back, and it cancels the handler's nested calls, whichever agent of the process has made them.
package final class LeaseClaim: Sendable {
  private struct State {
    /// Never set after `isLost`.
    var begunAt: Instant?
    var isLost = false
    /// By the tags of nested calls. 0 is the handler's own.
    var listeners: [UInt64: @Sendable () -> Void] = [:]
    /// The tags of the calls to its own skill that the handler waits for.
    var selfCalls: Set<UInt64> = []
  }

  private static let lastHandle = Lock<Int64>(0)
  /// By handle. Each holds a slot of a worker, which bounds their number.
  private static let open = Lock<[Int64: LeaseClaim]>([:])

  package let handle = LeaseClaim.makeHandle()
  /// The main queue or the lane that has granted the lease.
  package let queue: QueueName
  let tag: UInt64
  let deadline: Instant
  /// The number of handlers above the lease's call.
  let depth: UInt32
  private let loop: any HostLoop
  private let state = Lock(State())

  /// `find` knows the claim until `close`.
  init(
    _ tag: UInt64, in queue: QueueName, deadline: Instant, depth: UInt32 = 0, on loop: any HostLoop
  ) {
    self.depth = depth
    self.loop = loop
    self.tag = tag
    self.queue = queue
    self.deadline = deadline
    Self.open.withLock { $0[handle] = self }
  }

  /// Returns a negative handle that is unique in the process.
  static func makeHandle() -> Int64 {
    lastHandle.withLock { last in
      last -= 1
      return last
    }
  }

  package static func find(_ handle: Int64) -> LeaseClaim? { open.withLock { $0[handle] } }

  package func close() { Self.open.withLock { $0[handle] = nil } }

  var begunAt: Instant? { state.withLock { $0.begunAt } }

  package var isLost: Bool { state.withLock { $0.isLost } }

  /// Returns whether the attempt may start: the check of the request, and then the handler.
  package func begin() -> Bool {
    state.withLock { state in
      if state.isLost || state.begunAt != nil { return false }
      state.begunAt = loop.readClock()
      return true
    }
  }

  /// Returns true if no handler has started, and then none will.
  func withdraw() -> Bool {
    state.withLock { state in
      askHost(&state)
      if state.begunAt != nil { return false }
      state.isLost = true
      return true
    }
  }

  /// Ends the lease against its handler's will, and calls the listeners.
  func lose() {
    let listeners = state.withLock { state in
      askHost(&state)
      state.isLost = true
      return exchange(&state.listeners, with: [:])
    }
    for id in listeners.keys.sorted() { listeners[id]?() }
  }

  /// Learns of a claim that the host has granted and not yet reported. After this, the host grants none.
  private func askHost(_ state: inout State) {
    guard state.begunAt == nil, !state.isLost, !loop.withdraw(lease: handle) else { return }
    state.begunAt = loop.readClock()
  }

  /// Returns false, and adds nothing, if the lease is lost already.
  package func addListener(_ id: UInt64, onLoss: @escaping @Sendable () -> Void) -> Bool {
    state.withLock { state in
      if !state.isLost { state.listeners[id] = onLoss }
      return !state.isLost
    }
  }

  /// The nested call with this tag has ended.
  package func removeListener(_ id: UInt64) {
    state.withLock { state in
      state.listeners[id] = nil
      state.selfCalls.remove(id)
    }
  }

  /// Notes that the handler waits for a call to its own skill, until `removeListener`. Returns the `parent` of that call's
  /// submission to `lane` (nil: the main queue). Its top bit marks a lease of another queue.
  func awaitSelfCall(_ id: UInt64, in lane: String?) -> UInt64 {
    state.withLock { _ = $0.selfCalls.insert(id) }
    return lane == queue.lane ? tag : tag | 1 << 63
  }

  var awaitsSelfCall: Bool { state.withLock { !$0.isLost && !$0.selfCalls.isEmpty } }
}
