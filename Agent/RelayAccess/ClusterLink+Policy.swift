package import AgentBase
internal import Base
internal import BaseCrypto
internal import Json

extension ClusterLink: PolicySource {
  private static let policyPath: String = "/v1/policy"
  private static let noPolicies: AgentError = AgentError(
    .runtime, "unimplemented", "the relay does not support policies",
    remedy: "upgrade the relay to 0.4.0 or later; a proxy must forward \(policyPath)")

  package func watchPolicySerial(_ report: @escaping (UInt64) -> Void) {
    api.keeper.onPolicySerial = report
  }

  package func awaitSignIn(_ done: @escaping () -> Void) -> Cancellation {
    api.keeper.token { _ in done() }
  }

  package func fetchPolicy(_ done: @escaping ResultCallback<[UInt8]>) -> Cancellation {
    func read(_ body: [UInt8]) -> [UInt8]? {
      guard let json = JsonValue(parsing: body), json["serial"] != nil else { return nil }
      guard let text = json["policy"]?.text else { return [] }
      return StandardBase64.decode(text)
    }
    let steps = Steps(done)
    // A region that is cut off can check a token, but not an API key.
    steps.current = api.keeper.token(
      steps.then { [api] token in
        var call = TokenCall(safe: "GET", Self.policyPath)
        call.bearer = token
        call.olderRelayError = Self.noPolicies
        steps.current = api.ask(call, reading: read) { steps.finish($0) }
      })
    return steps.cancellation
  }

  package func offerPolicy(_ encoded: [UInt8], _ done: @escaping (AgentError?) -> Void)
    -> Cancellation
  {
    let body: JsonValue = .object([("policy", .string(StandardBase64.encode(encoded)))])
    var call = TokenCall("PUT", Self.policyPath, body: body.bytes)
    call.olderRelayError = Self.noPolicies
    return api.ask(call, reading: { JsonValue(parsing: $0) }) { result in
      if case .failure(let error) = result { done(error) } else { done(nil) }
    }
  }
}
