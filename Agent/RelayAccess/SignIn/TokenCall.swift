package import AgentBase
internal import Base
internal import Json

/// One call of the token API, and the rules by which its answers are read.
package struct TokenCall: Sendable {
  package let method: String
  package let path: String
  let body: [UInt8]
  /// The members of a sign-in's body, to which each attempt adds a fresh proof of the certificate; nil: the call is no sign-in.
  private var signInMembers: [JsonMember]?
  var isSignIn: Bool { signInMembers != nil }
  /// False: it is not repeated once it may have reached a node.
  package var isIdempotent = true
  /// The call changes nothing, so it may be sent to two nodes at once.
  var isSafe = false
  /// The relay is asked to park it.
  package var waits = false
  /// An error status whose body is an answer, if it has the answer's form.
  package var answerStatus: Int?
  /// The credential of this call; nil: the agent's; empty: it is in the body.
  var bearer: String?
  package var notFoundRemedy = "check the name"
  /// The error for a relay that lacks the path; nil: every relay has it, so the address is wrong.
  package var olderRelayError: AgentError?

  package init(_ method: String, _ path: String, body: [UInt8] = []) {
    self.method = method
    self.path = path
    self.body = body
  }

  init(safe method: String, _ path: String, _ members: [JsonMember] = []) {
    self.init(method, path, body: members.isEmpty ? [] : JsonValue.object(members).bytes)
    isSafe = true
  }

  init(signInAt path: String, _ members: [JsonMember]) {
    self.init(safe: "POST", path, members)
    signInMembers = members
  }

  /// `token` nil: the body has the token, if there is any.
  func body(provedBy prover: CertificateProver?, bearing token: String?, at unixSeconds: Int64)
    -> [UInt8]
  {
    guard let prover, let members = signInMembers,
      let bearer = token ?? JsonValue.object(members)["subject_token"]?.text
    else { return body }
    return JsonValue.object(members + [prover.member(bearing: bearer, at: unixSeconds)]).bytes
  }

  func request(at place: ServicePlace, bearing token: String?, isParked: Bool) -> ApiRequest {
    var request = ApiRequest(method: method, path: place.prefix + path, body: body)
    if isParked {
      request.path += "\(path.includes("?") ? "&" : "?")wait=\(AccessLimits.waitSeconds)"
    }
    request.headers = [("accept", "application/json")] + SignIn.metadata(bearing: token)
    if !body.isEmpty { request.headers.append(("content-type", "application/json")) }
    return request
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

  private struct Refusal {
    var error: String
    var code: String

    init?(_ body: [UInt8]) {
      guard let json = JsonValue(parsing: body), let error = json["error"]?.text,
        let code = json["code"]?.text
      else { return nil }
      self.error = error
      self.code = AgentError.code(fromRelay: code)
    }
  }

  func outcome<Answer>(
    of result: Result<HttpAnswer, HttpFailure>, from place: ServicePlace,
    reading read: ([UInt8]) -> Answer?
  ) -> Outcome<Answer> {
    switch result {
    case .failure(let failure):
      let error = place.unreachable(failure.text, failure.reason)
      return failure.wasSent && !isIdempotent ? .failed(error) : .unavailable(error)
    case .success(let answer):
      let isAnswer = (200..<300).contains(answer.status) || answer.status == answerStatus
      if isAnswer, let value = read(answer.body) { return .answered(value) }
      return outcome(answer, Refusal(answer.body), place.authority + place.prefix)
    }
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
      if bearer != nil {
        return .refused(AgentError(.auth, code, "\(address): \(text)").because(reason))
      }
      return .refused(error(.auth, code, "\(address): \(text)"))
    // A node says this in place of a 401 to an address that has had many.
    case 429 where reason == .failedAuthentications:
      return .refused(error(.auth, "unauthorized", "\(address): \(text)"))
    case 429 where refusalBody?.code != "quota_exceeded":
      return .limited(
        error(.runtime, "rate_limited", "\(address): \(text)"), seconds: answer.retryAfter)
    // A proxy has passed the request on, and has given up on the answer.
    case 504 where !isIdempotent && refusalBody == nil:
      return .failed(error(.transport, "unreachable", "\(address): \(text)"))
    case 502, 503, 504:
      return .unavailable(
        error(
          refusalBody == nil ? .transport : .runtime, refusalBody?.code ?? "unreachable",
          "\(address): \(text)"))
    default:
      let lacksPath = reason == .noSuchApiPath || reason == .noSuchPath
      if lacksPath, let olderRelayError { return .refused(olderRelayError) }
      if let refusalBody, !lacksPath, reason != .grpcPort {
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
  static func backoff(_ count: Int, retryAfter: Int?, jitter: Double) -> Interval {
    let doubled = AccessLimits.backoffs.lowerBound.scaled(by: Double(1 << min(count - 1, 16)))
    let pause = min(doubled, AccessLimits.backoffs.upperBound).scaled(by: 0.5 + jitter / 2)
    guard let retryAfter, retryAfter > 1 else { return pause }
    let asked = Interval.seconds(min(Int64(retryAfter), AccessLimits.apiTimeout.wholeSeconds))
    return Interval(nanoseconds: asked.nanoseconds + pause.nanoseconds)
  }
}
