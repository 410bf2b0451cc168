import Json
package import NodeCore
import Queue

/// Writes one JSON line for each finished call. Loops only add to a bounded list; the log's own thread formats and writes.
///
/// A line is written when the call's end is committed. docs/operating/monitoring.md has its members. The file has mode 0640,
/// and is opened anew for each write, so rotation needs no signal. A crash loses the waiting lines.
package final class AccessLog: Sendable {
  struct Entry: Sendable {
    let call: FinishedCall
    let queue: QueueName
    let region: String
    let isConfirmed: Bool
  }

  private struct State {
    var waiting: [Entry] = []
    var dropped: Int = 0
    /// The part of `dropped` that the node's log has reported, and the cause of the last drop.
    var reported: Int = 0
    var cause: String = ""
    var reportsAt: Instant = .zero
    /// The entries that are neither written nor dropped.
    var unwritten: Int = 0
    var isStopped: Bool = false
  }

  /// This many entries take about 16 MiB. Further ones are dropped.
  private static let mostUnwritten: Int = 65_536
  /// The pause after a write lets lines gather, so that a busy loop rarely has to wake the thread.
  private static let batchPause: Interval = .milliseconds(20)
  private static let fileBatchBytes: Int = 256 << 10
  private static let reportPause: Interval = .seconds(10)
  private static let stopTimeout: Interval = .seconds(2)

  private let state: Lock<State> = Lock(State())
  private let wake: Signal = Signal()
  /// nil: standard output.
  private let file: AppendedFile?
  private let nodeName: String
  private let log: Log
  private let problems: Problems

  /// nil: the setting is off. Throws `bad_setting` if the file cannot be written.
  package init?(of node: NodeContext) throws(Fault) {
    switch node.settings.accessLog {
    case .off: return nil
    case .standardOutput: file = nil
    case .file(let path): file = AppendedFile(path: path, mode: 0o640)
    }
    nodeName = node.settings.nodeName
    log = node.log
    problems = node.problems
    do { try file?.prepare() } catch { throw Fault(.badSetting, "log.access: \(error.detail)") }
    WorkerThread.detach(named: "access-log") { [self] in run() }
  }

  package var droppedLines: Int { state.withLock { $0.dropped } }

  func add(_ entry: Entry) {
    let isFirst: Bool = state.withLock { state in
      guard state.unwritten < Self.mostUnwritten else {
        state.dropped += 1
        state.cause = "the destination is too slow"
        return false
      }
      state.unwritten += 1
      state.waiting.append(entry)
      return state.waiting.count == 1
    }
    if isFirst { wake.raise() }
  }

  /// Reports dropped lines. A loop calls this once a second, as the log's thread may be blocked.
  package func review(at now: Instant) {
    let news: (lines: Int, cause: String)? = state.withLock { state in
      guard now >= state.reportsAt else { return nil }
      let lines: Int = state.dropped - state.reported
      state.reported = state.dropped
      if lines > 0 { state.reportsAt = now + Self.reportPause }
      return (lines, state.cause)
    }
    guard let news else { return }
    guard news.lines > 0 else { return problems.end("access log") }
    reportDropped(news.lines, news.cause)
    problems.say(
      "access log", isWarning: true, "lines of the access log are dropped: \(news.cause)",
      cure: "check the destination that the setting log.access names")
  }

  /// Writes the waiting lines, unless the destination is stalled. The loops have stopped.
  package func stop() {
    state.withLock { $0.isStopped = true }
    wake.raise()
    waitUntil(Self.stopTimeout) { state.withLock { $0.unwritten == 0 } }
    let lines: Int = state.withLock { $0.dropped - $0.reported + $0.unwritten }
    if lines > 0 { reportDropped(lines, "they were not written before the node stopped") }
  }

  private func reportDropped(_ lines: Int, _ cause: String) {
    log.error("access log lines dropped", ["lines": .of(lines), "why": .of(cause)])
  }

  // MARK: the log's thread

  private func run() {
    while true {
      wake.wait()
      let (entries, isLast) = state.withLock { (exchange(&$0.waiting, with: []), $0.isStopped) }
      write(entries)
      if isLast { return }
      pauseThread(Self.batchPause)
    }
  }

  private func write(_ entries: [Entry]) {
    let mostBytes: Int = file == nil ? StandardOutput.atomicBytes : Self.fileBatchBytes
    var batch: [UInt8] = []
    var lines: Int = 0
    for entry in entries {
      let line: [UInt8] = json(of: entry).bytes(.readable)
      if batch.count + line.count >= mostBytes {
        write(exchange(&batch, with: []), lines: exchange(&lines, with: 0))
      }
      batch += line
      batch.append(UInt8(ascii: "\n"))
      lines += 1
    }
    write(batch, lines: lines)
  }

  private func write(_ batch: [UInt8], lines: Int) {
    guard lines > 0 else { return }
    let result: Result<Void, Fault> = Result { () throws(Fault) in
      if let file { try file.append(batch) } else { try StandardOutput.append(batch) }
    }
    state.withLock { state in
      state.unwritten -= lines
      guard let fault = result.fault else { return }
      state.dropped += lines
      state.cause = fault.detail
    }
  }

  private func json(of entry: Entry) -> JsonValue {
    let call: FinishedCall = entry.call
    let members: [JsonMember] = [
      ("time", .string(Timestamp.text(call.finishedAt))),
      ("log", .string("access")),
      ("id", .string(Text.hex(call.id))),
      ("skill", .string(entry.queue.main.description)),
      ("caller_tenant", .string(call.tenant)),
      ("caller_agent", .string(call.agent)),
      ("caller_region", .string(call.region)),
      ("worker", .string(call.worker)),
      ("worker_agent", .string(call.workerAgent)),
      ("outcome", .string(call.outcome.name)),
      ("code", .string(call.code)),
      ("attempts", .count(call.attempts)),
      ("request_bytes", .count(call.requestBytes)),
      ("result_bytes", .count(call.resultBytes)),
      ("submitted", .string(Timestamp.text(call.submittedAt))),
      ("waited_ms", .integer(call.waited.nanoseconds / 1_000_000)),
      ("handler_ms", .integer(call.ran.nanoseconds / 1_000_000)),
      ("node", .string(nodeName)),
      ("region", .string(entry.region)),
      ("confirmed", .bool(entry.isConfirmed)),
    ]
    return .object(members)
  }
}
