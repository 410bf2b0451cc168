internal import AgentBase
internal import AgentSetup
internal import Json
internal import PortWire
internal import RelayAccess

/// The log lines and the requests for tokens of all agents, on their way to the program.
/// SAFETY: one thread at a time enters the module.
final class ProgramQueues: @unchecked Sendable {
  /// Lines that wait for a long poll of the program.
  final class Queue {
    private let most: Int
    private var lines: [JsonValue] = []
    private var takers: [Ticket] = []
    fileprivate var hasReader = false

    /// Beyond `most` lines the oldest is dropped.
    fileprivate init(most: Int) { self.most = most }

    /// Waits for a line, and answers with all that are there.
    func poll(_ ticket: Ticket) {
      hasReader = true
      takers.append(ticket)
      ticket.current = Cancellation { [self] in takers.removeAll { $0 === ticket } }
      deliver()
    }

    fileprivate func add(_ line: JsonValue) {
      if lines.count == most { lines.removeFirst() }
      lines.append(line)
      deliver()
    }

    private func deliver() {
      guard !lines.isEmpty, let taker = takers.first else { return }
      taker.answer(Answer(["events": .array(exchange(&lines, with: []))]))
    }
  }

  let log = Queue(most: ProgramHooks.waitingLines)
  /// A dropped request times out, and its agent asks again.
  let tokenRequests = Queue(most: 65_536)
  private var openRequests: [Int64: ResultCallback<String>] = [:]
  private var lastRequest: Int64 = 0

  var hooks: ProgramHooks {
    ProgramHooks(
      readsLog: { [self] in log.hasReader }, log: { [self] in log.add($0) },
      issuerToken: { [self] tenant, source in
        IssuerToken(tenant: tenant) { [self] _, done in askForToken(of: source, done) }
      })
  }

  /// Runs the method `token_answer`.
  func receiveToken(_ fields: CallFields) {
    let failure = AgentError.issuerIsDown(fields.text("error") ?? "no answer")
    let done: ResultCallback<String>? = openRequests.removeValue(forKey: fields.id("request"))
    done?(fields.text("token").map { .success($0) } ?? .failure(failure))
  }

  private func askForToken(of source: JsonValue, _ done: @escaping ResultCallback<String>)
    -> Cancellation
  {
    lastRequest += 1
    openRequests[lastRequest] = done
    tokenRequests.add(.fields(["source": source, "request": .integer(lastRequest)]))
    return Cancellation { [self, lastRequest] in openRequests[lastRequest] = nil }
  }
}
