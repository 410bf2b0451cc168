/// One event of `CallHandle.events`.
public enum CallEvent: Sendable, Equatable {
  /// A whole part of the result. `events(after: cursor)` goes on after it, in any process of the caller.
  case part(Payload, cursor: String)
  /// Another attempt has replaced the result: drop all parts so far.
  case restart
  case question(Question)
}

/// The events of a call, as they come. Dropping the sequence leaves the call running.
public struct CallEvents: AsyncSequence, AsyncIteratorProtocol, Sendable {
  let line: CallLine
  public func makeAsyncIterator() -> CallEvents { self }
  public func next() async throws(AgentError) -> CallEvent? {
    try await line.receiveEvent(splitAbove: .max)
  }
}

extension CallHandle {
  /// Reads the call's parts and questions after a cursor; nil: from the first part.
  /// - Throws: as `result` does, and `bad_request` for a cursor of another call.
  public func events(after cursor: String? = nil, wait: Duration? = nil) async throws(AgentError)
    -> CallEvents
  {
    var order: CallOrder = CallOrder(.follow, key: key, user: user, wait: wait, mode: .events)
    order.after = cursor?.isEmpty == true ? nil : cursor
    return CallEvents(line: try await begin(order))
  }

  /// Waits until the call has an open question. Returns nil if the call has ended, and then `result` says how.
  /// - Throws: `timeout`, `not_found`.
  public func question(wait: Duration? = nil) async throws(AgentError) -> Question? {
    // The status spares the download of the result so far.
    guard case .status(let present) = try await begin(.status, wait: wait).next() else {
      throw .agentClosed
    }
    if present.question != nil || present.hasEnded { return present.question }
    do {
      return try await begin(.follow, wait: wait).skipToQuestion()
    } catch {
      if error.handlerError != nil { return nil }
      // The code `timeout` may stand for the call's deadline or for `wait`.
      guard (try? await status(wait: .seconds(2)))?.hasEnded == true else { throw error }
      return nil
    }
  }

  /// Answers a question, and returns once the relay has stored the answer. The first answer wins. The handler learns that
  /// `answerer` has given it; nil: the handle's user.
  /// - Throws: `invalid_request` if the answer does not fit, and the question stays open; `question_closed`; `not_found`.
  public func answer(
    _ question: Question, with answer: some Encodable, by answerer: String? = nil,
    wait: Duration = .seconds(30)
  ) async throws(AgentError) {
    let json: [UInt8] = try question.encode(answer: answer)
    let order: CallOrder = CallOrder(
      answering: question.id, json: json, key: key, user: user, by: answerer, wait: wait)
    _ = try await begin(order).next()
  }

  /// Answers the question with this id, whose schema it fetches first.
  public func answer(
    _ id: String, with answer: some Encodable, by answerer: String? = nil,
    wait: Duration = .seconds(30)
  )
    async throws(AgentError)
  {
    let present: CallStatus = try await status(wait: wait)
    guard present.state != .unknown else {
      throw AgentError(.runtime, "not_found", "the relay has no call of \(skill) with this key")
        .ofCall(present.id)
    }
    guard let question = present.question, question.id == id else {
      throw AgentError(
        .runtime, "question_closed", "the call of \(skill) has no open question with this id",
        remedy: "ask for the call's status, which has its present question, if any"
      ).ofCall(present.id)
    }
    try await self.answer(question, with: answer, by: answerer, wait: wait)
  }
}

extension CallStatus {
  fileprivate var hasEnded: Bool { [.succeeded, .failed, .cancelled, .deadLetter].contains(state) }
}
