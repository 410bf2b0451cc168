internal import Base
internal import Checks
internal import Loop
internal import Report
internal import Settings

/// The wait of `check --wait`, which separates the steps of a procedure such as a rolling restart.
struct CheckWait {
  static let option: CommandOption = CommandOption(
    "--wait", value: "DURATION",
    "Wait this long at most until no line is bad, no slot moves and all replicas are in sync. "
      + "If the time runs out, the exit code is 1, or 5 if the node is not running.")

  /// A change needs a moment to reach all reports, so one good answer proves little.
  private static let requiredAnswers: Int = 3
  /// A node that is starting fails with these codes.
  private static let startingCodes: [FaultCode] = [.unreachable, .unavailable, .deadlineExceeded]

  private var goodAnswers: Int = 0

  var isOver: Bool { goodAnswers >= Self.requiredAnswers }

  /// Counts an answer, and returns the names of the lines that prolong the wait.
  mutating func receive(_ lines: [CheckLine]) -> [String] {
    let awaited: [CheckLine] = lines.filter(\.blocksMaintenance)
    goodAnswers = awaited.isEmpty ? goodAnswers + 1 : 0
    return awaited.map(\.check)
  }

  /// Returns the lines to show. A wait that runs out fails the command, even if the lines only warn.
  static func lines(_ call: Call, ask: () throws(Fault) -> [CheckLine]) throws(Fault) -> [CheckLine]
  {
    guard let limit = try call.interval(option.name) else { return try ask() }
    // An open database would delay a starting node.
    call.finder.openers.offline = { directory throws(Fault) in
      throw Fault(.unreachable, "no node runs on \(directory)")
    }
    let began: Instant = Timestamp.monotonic()
    var wait: CheckWait = CheckWait()
    var shown: String = ""
    while true {
      let isLate: Bool = Timestamp.monotonic() - began >= limit
      var reason: String = ""
      do throws(Fault) {
        let lines: [CheckLine] = try ask()
        reason = wait.receive(lines).joined(separator: ", ")
        if wait.isOver { return lines }
        if isLate, !reason.isEmpty {
          call.outcome = .failed
          return lines
        }
      } catch {
        guard !isLate, startingCodes.contains(error.code) else { throw error }
        wait = CheckWait()
        reason = "\(error)"
        call.close()
      }
      if !reason.isEmpty, reason != shown { call.renderer.note("waiting: \(reason)") }
      shown = reason
      _ = Handoff<Bool>().take(timeout: .seconds(1))
    }
  }
}
