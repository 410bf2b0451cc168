internal import AgentKit
internal import Json
internal import PortWire

internal import class Report.Lock

/// Asks the program for an issuer's token. The methods `agent` and `locate` take a `tenant` with a `token_file`, or with a
/// `token_source`, a number of the program's choice. `token_requests` then waits for `events`, each with that `source` and a
/// `request`, which the program answers by `token_answer` with the `request` and a `token` or an `error`.
final class TokenRequests: Sendable {
  let queue = EventQueue(most: .max)
  private let open = Lock<(last: Int64, answers: [Int64: AsyncStream<CallFields>.Continuation])>(
    (0, [:]))

  func answer(_ fields: CallFields) {
    _ = open.withLock { $0.answers[fields.id("request")] }?.yield(fields)
  }

  func ask(_ source: JsonValue) async throws(AgentError) -> String {
    let (answers, answer) = AsyncStream<CallFields>.makeStream()
    let request = open.withLock {
      $0.last += 1
      $0.answers[$0.last] = answer
      return $0.last
    }
    defer { open.withLock { $0.answers[request] = nil } }
    queue.add(.fields(["source": source, "request": .count(request)]))
    let fields = await answers.first { _ in true }
    guard let token = fields?.text("token") else {
      throw .issuerIsDown(fields?.text("error") ?? "no answer")
    }
    return token
  }
}
