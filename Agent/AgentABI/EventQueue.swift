internal import AgentKit
internal import Json
internal import PortWire

internal import class Report.Lock

/// Log lines or requests of all agents of this process, until the caller takes them.
final class EventQueue: Sendable {
  private struct State {
    var lines: [JsonValue] = []
    var hasReader = false
    var takers: [CheckedContinuation<Void, Never>] = []
  }
  /// Lines that wait; the oldest go first when nobody takes them.
  private let most: Int
  private let state = Lock(State())

  init(most: Int = ProgramHooks.waitingLines) { self.most = most }

  /// Whether the program has ever asked for lines.
  var hasReader: Bool { state.withLock { $0.hasReader } }

  func add(_ line: JsonValue) {
    wake { state in
      if state.lines.count == most { state.lines.removeFirst() }
      state.lines.append(line)
    }
  }

  /// Waits for a line, and answers with all that are there.
  func next() async -> Answer {
    await withTaskCancellationHandler {
      await withCheckedContinuation { taker in
        let isReady = state.withLock { state in
          state.hasReader = true
          if !state.lines.isEmpty || Task.isCancelled { return true }
          state.takers.append(taker)
          return false
        }
        if isReady { taker.resume() }
      }
    } onCancel: {
      wake { _ in }
    }
    if Task.isCancelled { return .end }
    let lines = state.withLock { exchange(&$0.lines, with: []) }
    return Answer(["events": .array(lines)])
  }

  private func wake(_ change: (inout State) -> Void) {
    let takers = state.withLock { state in
      change(&state)
      return exchange(&state.takers, with: [])
    }
    for one in takers { one.resume() }
  }
}
