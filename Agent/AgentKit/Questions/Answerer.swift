/// Returns the answer to a question: any value but null. Its task is cancelled if the call moves on, as after another process's
/// answer. If it throws, or its answer does not fit, the caller gets an error; a call with an idempotency key stays parked.
/// An `AgentError` that it throws becomes the call's error, and any other error becomes `cancelled` with its text.
public typealias QuestionHandler = @Sendable (Question) async throws -> any Encodable

/// Answers the questions of one open call with the program's `QuestionHandler`.
struct Answerer: Sendable {
  let queue: String
  let handler: QuestionHandler

  /// The task runs beside the reader, which has to notice the call's end meanwhile.
  func start(_ question: Question, of call: Int64, in router: CallRouter) -> Task<Void, Never> {
    Task {
      do {
        let json: [UInt8] = try await question.encode(answer: handler(question))
        try Task.checkCancellation()
        try await send(
          CallOrder(answering: question.id, json: json, key: nil, call: call, wait: nil), router)
      } catch {
        if Task.isCancelled { return }
        let failure: AgentError =
          error as? AgentError
          ?? AgentError(.runtime, "cancelled", "onQuestion has failed: \(error)")
        router.fail(call, with: failure.ofCall(question.callID))
      }
    }
  }

  private func send(_ order: CallOrder, _ router: CallRouter) async throws(AgentError) {
    do {
      _ = try await router.begin(.call(queue, order)).next()
    } catch {
      // The reader learns by itself what has become of the call.
      if error.code != "question_closed", error.code != "not_found" { throw error }
    }
  }
}
