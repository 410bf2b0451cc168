import NodeCore
import Pipes

/// The test runs a program to see whether it succeeds. A success holds for a minute, unless one of the program's inputs changes.
final class ProgramTest: Sendable {
  enum Outcome: Equatable, Sendable {
    case succeeded
    case failed(String)
    /// The program has not yet ended since its inputs changed.
    case unknown
  }

  private struct State: Sendable {
    var inputs: [String?]?
    var outcome: Outcome = .unknown
    var at: Instant = .zero
    var isRunning: Bool = false
  }

  private static let reuse: Interval = .minutes(1)
  /// A later outcome is returned by the next call.
  private static let wait: Interval = .milliseconds(400)
  private static let timeout: Interval = .seconds(30)
  private static let longestComplaint: Int = 400

  private let state: Guarded<State> = Guarded(State())

  /// Blocks for a moment, and is for one thread at a time. `files` are the program and whatever it reads.
  func run(_ command: [String], files: [String]) -> Outcome {
    let inputs: [String?] = command + files.map(fileVersion)
    let before: State = state.value
    let isCurrent: Bool =
      before.inputs == inputs && before.outcome == .succeeded
      && Timestamp.monotonic() - before.at < Self.reuse
    if !isCurrent, !before.isRunning {
      state.change { $0.isRunning = true }
      WorkerThread.detach(named: "program-test") { [state] in
        let outcome: Outcome = Self.execute(command)
        state.value = State(inputs: inputs, outcome: outcome, at: Timestamp.monotonic())
      }
      waitUntil(Self.wait) { !state.value.isRunning }
    }
    let after: State = state.value
    return after.inputs == inputs ? after.outcome : .unknown
  }

  private static func execute(_ command: [String]) -> Outcome {
    let complaint: Guarded<String?> = Guarded(nil)
    let end: Handoff<String> = Handoff()
    let events: ChildProgram.Events = ChildProgram.Events(
      line: { _ in },
      complaint: { complaint.value = String(decoding: $0.prefix(longestComplaint), as: UTF8.self) },
      end: { end.put($0) })
    do throws(Fault) {
      let child: ChildProgram = try ChildProgram(
        command, longest: 1 << 16, diesAtOnce: true, events)
      defer { child.abort(milliseconds: 0) }
      guard case .element(let how) = end.take(timeout: timeout) else {
        return .failed("it has not ended after \(timeout.wholeSeconds) s")
      }
      return how == ChildProgram.success ? .succeeded : .failed(complaint.value ?? how)
    } catch {
      return .failed(error.detail)
    }
  }
}
