internal import Base
internal import FoundationEssentials

/// The claims of a relay's JWT that an agent reads.
struct RelayClaims: Decodable {
  var org: String
  var agent: String?

  init(of token: String) throws(AgentError) {
    let parts = token.split(separator: ".")
    guard parts.count == 3, let json = Text.base64urlDecode(String(parts[1])),
      let claims = try? JSONDecoder().decode(Self.self, from: Data(json))
    else { throw AgentError(.transport, "internal", "the token API's token names no tenant") }
    self = claims
  }
}

/// Keeps one JWT; calls that want one at the same time share a request. The token is renewed in the background after half of
/// its life, and is used until it expires. So an agent outlasts an outage of the token API by at least half a token's life.
actor TokenKeeper {
  /// The life that an API key's token is asked for; the node may choose another.
  private static let seconds = 3_600
  /// The API counts refusals against the caller's address, so the channels of an agent share one for this long.
  private static let refusalLife = Duration.seconds(5)
  /// How long a token may not match its issuer's keys: a token file is usually rewritten within this time.
  private static let longestKeyWait = Duration.seconds(3_600)
  /// Between renewals, which come ever sooner while they fail or the issuer's token stays the same.
  private static let shortestPause = Duration.milliseconds(500)
  /// The longest pause after a renewal that has had no answer.
  private static let retryPause = Duration.seconds(30)
  /// How long calls wait for the successor of a doubted token.
  private static let doubtWait = Duration.seconds(1)

  private struct KeyRequest: Encodable {
    var ttlSeconds = TokenKeeper.seconds
    var adjustable = true
  }

  private struct Issued: Decodable {
    var token: String
    var expiresIn: Int?
  }

  private var token = ""
  private var usableUntil = ContinuousClock.now
  private var isDoubted = false
  private var refusal: (error: AgentError, until: ContinuousClock.Instant)?
  /// An issuer's token has signed in; false for API keys and guests.
  private var hasUsedIssuer = false
  /// Since when refusals have been about the issuer's key; nil: the last one was not.
  private var keyRefusedSince: ContinuousClock.Instant?
  private var request: Task<Result<String, AgentError>, Never>?
  private var renewal: Task<Void, Never>?

  deinit { renewal?.cancel() }

  /// `refused`: only if it is that one. The next token renews it all the same.
  func drop(_ refused: String? = nil) { if refused ?? token == token { usableUntil = .now } }

  /// Notes a refusal that may concern an earlier token, or one channel or skill. The token stays in use if no other can be had.
  func doubt() { isDoubted = true }

  func token(_ calls: TokenCalls) async throws(AgentError) -> String {
    if isDoubted, ContinuousClock.now < usableUntil {
      let result = try? await within(Self.doubtWait, "renewing the token") {
        await self.refresh(calls)
      }
      isDoubted = false
      if case .failure(let error)? = result, error.kind == .auth { drop() }
    }
    if ContinuousClock.now < usableUntil { return token }
    if let refusal, ContinuousClock.now < refusal.until { throw refusal.error }
    return try await refresh(calls).get()
  }

  private func refresh(_ calls: TokenCalls) async -> Result<String, AgentError> {
    if let request { return await request.value }
    let running = Task { () -> Result<String, AgentError> in
      defer { request = nil }
      do throws(AgentError) {
        (token, usableUntil) = try await fetch(calls)
        refusal = nil
        keyRefusedSince = nil
        isDoubted = false
        scheduleRenewal(calls, isOutage: false)
        return .success(token)
      } catch {
        scheduleRenewal(calls, isOutage: error.kind != .auth)
        // After one sign-in, a stale token means that its issuer is down.
        if error.code == FaultCode.tokenExpired.rawValue, !token.isEmpty {
          return .failure(.issuerIsDown(error.text))
        }
        return .failure(error.kind == .auth ? record(refusal: error) : error)
      }
    }
    request = running
    return await running.value
  }

  /// Returns the error that callers get. When an issuer replaces a key, its key set and the agent's token do not change at the
  /// same moment, so an agent that has signed in waits for the later one.
  private func record(refusal error: AgentError) -> AgentError {
    // After many refusals, a node no longer names the cause.
    if error.reason != .failedAuthentications {
      keyRefusedSince = hasUsedIssuer && error.concernsIssuerKey ? keyRefusedSince ?? .now : nil
    }
    let waits = keyRefusedSince.map { ContinuousClock.now < $0 + Self.longestKeyWait } ?? false
    let shown = waits ? .issuerIsDown(error.text) : error
    refusal = (shown, .now + Self.refusalLife)
    return shown
  }

  private func fetch(_ calls: TokenCalls) async throws(AgentError) -> (
    String, ContinuousClock.Instant
  ) {
    guard case .exchange(let agent, let prove) = calls.signIn else {
      let issued: Issued = try await calls.ask(
        TokenCall("POST", "/v1/tokens", KeyRequest()))
      let life = max(0, min(issued.expiresIn ?? Self.seconds, Int(Limits.jwtMaxSeconds)))
      return (issued.token, .now + .seconds(life))
    }
    var proof = try await prove()
    var issued: Issued
    do throws(AgentError) {
      issued = try await exchange(proof, calls)
    } catch {
      // The proof may have expired while the token API was out of reach.
      guard error.code == FaultCode.tokenExpired.rawValue else { throw error }
      proof = try await prove()
      issued = try await exchange(proof, calls)
    }
    guard let name = try RelayClaims(of: issued.token).agent,
      agent.isEmpty || AgentName(name) == AgentName(agent)
    else {
      throw AgentError(
        .auth, "forbidden",
        "the token is for agent \(try RelayClaims(of: issued.token).agent ?? "-"), not for \(agent)",
        remedy: "give the agent that name, or change the issuer's rule")
    }
    hasUsedIssuer = proof.site == nil
    return (issued.token, .now + .seconds(max(0, min(issued.expiresIn ?? 0, Self.seconds))))
  }

  private func exchange(_ proof: SignIn.Proof, _ calls: TokenCalls) async throws(AgentError)
    -> Issued
  {
    if let site = proof.site { try calls.move(to: site) }
    var body = ["tenant": proof.tenant, "renews": token]
    // Proxies refuse long headers, and older nodes look for the token only there.
    let fitsHeader = "Bearer \(proof.token)".utf8.count <= Limits.authorizationBytes
    if !fitsHeader { body["subject_token"] = proof.token }
    var call = TokenCall("POST", "/v1/tokens", body)
    call.bearer = fitsHeader ? proof.token : ""
    return try await calls.ask(call)
  }

  private func scheduleRenewal(_ calls: TokenCalls, isOutage: Bool) {
    renewal?.cancel()
    let left = ContinuousClock.now.duration(to: usableUntil)
    guard left > .zero else { return }
    let pause = isOutage ? min(left / 2, Self.retryPause) : left / 2
    renewal = Task { [weak self, weak calls] in
      try? await Task.sleep(for: max(pause, Self.shortestPause))
      guard !Task.isCancelled, let calls, !calls.isClosed,
        case .failure(let error)? = await self?.refresh(calls)
      else { return }
      if !calls.isClosed { calls.observer?(error) }
    }
  }
}
