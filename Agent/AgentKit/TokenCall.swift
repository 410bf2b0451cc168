internal import Base
internal import FoundationEssentials

/// One call of the token API, and the rules by which its answers are read. No I/O.
struct TokenCall: Sendable {
  let method: String
  let path: String
  let body: [UInt8]
  /// False: it is not repeated once it may have reached a node.
  var isIdempotent = true
  /// The relay is asked to park it.
  var waits = false
  /// An error status whose body is an answer, if it has the answer's form.
  var answerStatus: Int?
  /// The credential of this call; nil: the agent's; empty: it is in the body.
  var bearer: String?
  var notFoundRemedy = "check the name"
  /// The error for a relay that lacks the path; nil: every relay has it, so the address is wrong.
  var olderRelayError: AgentError?

  init(_ method: String, _ path: String, _ body: (some Encodable)? = String?.none) {
    let encoder = JSONEncoder()
    encoder.keyEncodingStrategy = .convertToSnakeCase
    self.method = method
    self.path = path
    self.body = body.flatMap { try? encoder.encode($0) }.map { [UInt8]($0) } ?? []
  }

  /// The meaning of one attempt's result.
  enum Outcome<Answer> {
    case answered(Answer)
    /// The token API's final word.
    case refused(AgentError)
    /// No usable answer, and a repetition is unsafe or useless.
    case failed(AgentError)
    /// No answer for now: another address, or a later attempt, may give one.
    case unavailable(AgentError)
    /// The key's budget is used, at every address. The seconds are those of `Retry-After`.
    case limited(AgentError, seconds: Int?)
  }

  private struct Refusal: Decodable {
    var error: String
    var code: String
  }

  /// `address`: where the attempt went, for the texts of errors.
  func outcome<Answer: Decodable>(
    of result: Result<HttpAnswer, HttpFailure>, from address: String
  ) -> Outcome<Answer> {
    let answer: HttpAnswer
    switch result {
    case .success(let got): answer = got
    case .failure(let failure):
      return failure.wasSent && !isIdempotent ? .failed(failure.error) : .unavailable(failure.error)
    }
    let decoder = JSONDecoder()
    decoder.keyDecodingStrategy = .convertFromSnakeCase
    if (200..<300).contains(answer.status) || answer.status == answerStatus,
      let value = try? decoder.decode(Answer.self, from: Data(answer.body))
    {
      return .answered(value)
    }
    var refusalBody = try? decoder.decode(Refusal.self, from: Data(answer.body))
    if let code = refusalBody?.code { refusalBody?.code = AgentError.code(fromRelay: code) }
    return outcome(answer, refusalBody, address)
  }

  private func outcome<Answer>(
    _ answer: HttpAnswer, _ refusalBody: Refusal?, _ address: String
  ) -> Outcome<Answer> {
    let text = refusalBody?.error ?? "HTTP status \(answer.status)"
    let reason = FaultReason.received(
      answer.reason, code: refusalBody.flatMap { FaultCode(rawValue: $0.code) }, text: text)
    func error(_ kind: AgentError.Kind, _ code: String, _ text: String) -> AgentError {
      let remedy = FaultCode(rawValue: code).map(AgentError.remedy) ?? ""
      return AgentError(kind, code, text, remedy: code == "not_found" ? notFoundRemedy : remedy)
        .because(reason)
    }
    switch answer.status {
    case 401, 403:
      let code = refusalBody?.code ?? (answer.status == 401 ? "unauthorized" : "forbidden")
      // The remedy would speak of an API key.
      if bearer != nil { return .refused(AgentError(.auth, code, "\(address): \(text)")) }
      return .refused(error(.auth, code, "\(address): \(text)"))
    // A node says this in place of a 401 to an address that has had many.
    case 429 where reason == .failedAuthentications:
      return .refused(error(.auth, "unauthorized", "\(address): \(text)"))
    case 429 where refusalBody?.code != "quota_exceeded":
      return .limited(
        error(.runtime, "rate_limited", "\(address): \(text)"), seconds: answer.retryAfter)
    case 502, 503, 504:
      return .unavailable(
        error(
          refusalBody == nil ? .transport : .runtime, refusalBody?.code ?? "unreachable",
          "\(address): \(text)"))
    default:
      let lacksPath = reason == .noSuchApiPath || reason == .noSuchPath
      if lacksPath, let olderRelayError { return .refused(olderRelayError) }
      if let refusalBody, !lacksPath {
        return .refused(error(.runtime, refusalBody.code, text))
      }
      return .failed(
        AgentError(
          .transport, "bad_request",
          "\(address) does not answer as a token API: HTTP status \(answer.status) for "
            + "\(method) \(path.prefix { $0 != "?" })",
          remedy:
            "check the API's address (url, api_url or POSTHOUSE_URL): it is the relay's HTTP port"
        ).because(.wrongService)
      )
    }
  }

  /// The pause after the `count`th `rate_limited` in a row: exponential backoff with jitter, so that one caller loses no more
  /// than the rate's interval and a fleet spreads out. A node's `Retry-After` of 1 is only rounded up; a longer one is obeyed.
  /// `jitter`: from 0 to 1.
  static func backoff(_ count: Int, retryAfter: Int?, jitter: Double) -> Duration {
    let doubled = TokenApiLimits.shortestBackoff * (1 << min(count - 1, 16))
    let pause = min(doubled, TokenApiLimits.longestBackoff) * (0.5 + jitter / 2)
    guard let retryAfter, retryAfter > 1 else { return pause }
    return min(.seconds(retryAfter), AgentLimits.apiTimeout) + pause
  }
}
