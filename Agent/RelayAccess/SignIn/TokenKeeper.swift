package import AgentBase
internal import Base
internal import Credentials
internal import Json

/// The claims of a relay's JWT that an agent reads.
struct RelayClaims {
  var org: String
  var agent: String?
  /// The claims that say what the bearer may do.
  var rights: [JsonValue?]
  var expiresUnix: Int64?

  static func read(_ token: String) -> Result<RelayClaims, AgentError> {
    let parts = token.fields(separatedBy: ".", maxSplits: 3)
    guard parts.count == 3, let bytes = Text.base64urlDecode(parts[1]),
      let json = JsonValue(parsing: bytes), let org = json["org"]?.text
    else {
      return .failure(AgentError(.transport, "internal", "the token API's token names no tenant"))
    }
    let rights = ["scope", "serve", "publish", "read"].map { json[$0] }
    return .success(
      RelayClaims(
        org: org, agent: json["agent"]?.text, rights: rights, expiresUnix: json["exp"]?.whole))
  }
}

/// Keeps one JWT; calls that want one at the same time share a request. The token is renewed in the background after half of
/// its life, and is used until it expires. So an agent outlasts an outage of the token API by at least half a token's life.
package final class TokenKeeper {
  /// The life that an API key's token is asked for; the node may choose another.
  private static let seconds: Int64 = 3_600
  /// The API counts refusals against the caller's address, so the channels of an agent share one for this long.
  private static let refusalLife = Interval.seconds(5)
  /// The life of the refusal of an expired certificate. A renewal ends it at once.
  private static let expiryLife = Interval.seconds(60)
  /// How long a token may not match its issuer's keys: a token file is usually rewritten within this time.
  private static let longestKeyWait = Interval.seconds(3_600)
  /// Between renewals, which come ever sooner while they fail or the issuer's token stays the same.
  private static let shortestPause = Interval.milliseconds(500)
  /// The longest pause after a renewal that has had no answer.
  private static let retryPause = Interval.seconds(30)
  /// How long calls wait for the successor of a doubted token.
  private static let doubtWait = Interval.seconds(1)

  private struct Issued {
    var token: String
    var seconds: Int64?
    var policySerial: UInt64

    init?(_ body: [UInt8]) {
      guard let json = JsonValue(parsing: body), let token = json["token"]?.text else { return nil }
      self.token = token
      seconds = json["expires_in"]?.whole
      policySerial = UInt64(clamping: json["policy_serial"]?.whole ?? 0)
    }
  }

  /// How the token relates to the agent's credential.
  private enum Succession {
    case steady
    /// The token belongs to a credential that a renewal has replaced.
    case pending
    /// The token is the first of a renewed credential.
    case fresh
  }

  private(set) var signIn: SignIn
  var prover: CertificateProver?
  /// Looks for a renewed credential after a refusal. Returns true if it has called `renew`.
  package var findRenewal: (() -> Bool)?
  /// Takes the addresses that come with a guest's proof, or returns why it cannot.
  var onSite: ((PeerSite) -> AgentError?)?
  /// The serial of the tenant's policy in the last token's answer; 0: it named none.
  package private(set) var policySerial: UInt64 = 0
  /// Hears of each answer's serial, before the calls that wait get the token.
  package var onPolicySerial: ((UInt64) -> Void)?
  /// The name that an exchanged token must have; empty: any.
  private let agent: String
  private let client: ApiClient
  private var token = ""
  private var usableUntil = Instant(nanoseconds: .min)
  private var isDoubted = false
  private var succession: Succession = .steady
  /// The streams that move when a renewed credential has its token.
  private let streams = Waiters<Void>()
  private var refusal: (error: AgentError, until: Instant)?
  /// An issuer has given a token, and such a token has signed in. Both are false for API keys and guests.
  private var hasHeardIssuer = false
  private var hasUsedIssuer = false
  /// Since when refusals have been about the issuer's key; nil: the last one was not.
  private var keyRefusedSince: Instant?
  private let waiters = Waiters<Result<String, AgentError>>()
  private var request: Cancellation?
  private var renewal = Cancellation()
  private var doubtTimer: Cancellation?

  init(_ signIn: SignIn, agent: String, _ client: ApiClient) {
    self.signIn = signIn
    self.agent = agent
    self.client = client
  }

  func close() {
    onSite = nil
    findRenewal = nil
    streams.removeAll()
    onPolicySerial = nil
    request.take()?.cancel()
    renewal.cancelAndClear()
    doubtTimer.take()?.cancel()
    waiters.removeAll()
  }

  private var loop: any HostLoop { client.loop }
  private var now: Instant { loop.now.monotonic }
  private var isUsable: Bool { now < usableUntil }

  /// `refused`: only if it is that one. The next token renews it all the same.
  package func drop(_ refused: String? = nil) { if refused ?? token == token { usableUntil = now } }

  /// Notes a refusal that may concern an earlier token, or one channel or skill. The token stays in use if no other can be had.
  package func doubt() { isDoubted = true }

  func hasOtherRights(than earlier: String) -> Bool {
    // A renewed credential may have further skills, so a new line waits a moment for its token.
    if succession == .pending, isDoubted { return true }
    guard isUsable, earlier != token else { return false }
    return RelayClaims.read(earlier).map { $0.rights } != RelayClaims.read(token).map { $0.rights }
  }

  package func token(_ done: @escaping ResultCallback<String>) -> Cancellation {
    if isUsable, !isDoubted { return loop.soon { [token] in done(.success(token)) } }
    if !isUsable, let refusal, now < refusal.until {
      return loop.soon { done(.failure(refusal.error)) }
    }
    if isUsable, doubtTimer == nil {
      doubtTimer = loop.schedule(after: Self.doubtWait) { [self] in
        doubtTimer = nil
        isDoubted = false
        if isUsable { waiters.resume(with: .success(token)) }
      }
    }
    refresh()
    return waiters.add(done)
  }

  // MARK: a renewed credential

  /// Signs in again. The present token stays in use until it has a successor, or expires.
  func renew(_ signIn: SignIn, _ prover: CertificateProver?) {
    self.signIn = signIn
    self.prover = prover
    refusal = nil
    guard signIn.hasKey else { return }
    request.take()?.cancel()
    succession = .pending
    isDoubted = true
    refresh()
    // The streams of an expired certificate stay open for a while, but start no calls.
    if !isUsable { streams.resume(with: ()) }
  }

  /// Calls back once, when a stream that has just opened with this token has to move to that of a renewed credential.
  func whenSuperseded(_ used: String, _ work: @escaping () -> Void) -> Cancellation {
    succession == .fresh && used != token ? loop.soon(work) : streams.add { work() }
  }

  /// A further token of the same certificate would last no longer.
  private var endsWithCertificate: Bool {
    guard succession != .pending, let end = prover?.credential.certificate.expiresUnix else {
      return false
    }
    return (try? RelayClaims.read(token).get())?.expiresUnix == end
  }

  // MARK: requests

  private func refresh() {
    guard request == nil else { return }
    switch signIn {
    case .exchange(let source): prove(by: source, mayRepeat: true)
    case .apiKey, .anonymous:
      let body: [JsonMember] = [
        ("ttl_seconds", .integer(Self.seconds)), ("adjustable", .bool(true)),
      ]
      ask(TokenCall(signInAt: "/v1/tokens", body)) { [self] result in
        switch result {
        case .success(let issued):
          accept(issued, for: min(issued.seconds ?? Self.seconds, Int64(Limits.jwtMaxSeconds)))
        case .failure(let error): fail(error)
        }
      }
    }
  }

  private func ask(_ call: TokenCall, _ done: @escaping ResultCallback<Issued>) {
    request = ApiExchange(call, reading: { Issued($0) }, client, self, done).start()
  }

  private func prove(by source: @escaping SignIn.Source, mayRepeat: Bool) {
    request = source { [self] result in
      switch result {
      case .success(let proof):
        hasHeardIssuer = proof.site == nil
        if let site = proof.site, let error = onSite?(site) { return fail(error) }
        present(proof, orRepeat: mayRepeat ? source : nil)
      case .failure(let error):
        // A source that has given a token once is no mistake in the settings: its file may be empty while it is rewritten.
        fail(error.kind == .auth && hasHeardIssuer ? .issuerIsDown(error.text) : error)
      }
    }
  }

  private func present(_ proof: SignIn.Proof, orRepeat source: SignIn.Source?) {
    var body: [JsonMember] = [("tenant", .string(proof.tenant)), ("renews", .string(token))]
    // Proxies refuse long headers, and older nodes look for the token only there.
    let fitsHeader = "Bearer \(proof.token)".utf8.count <= Limits.authorizationBytes
    if !fitsHeader { body.append(("subject_token", .string(proof.token))) }
    var call = TokenCall(signInAt: "/v1/tokens", body)
    call.bearer = fitsHeader ? proof.token : ""
    ask(call) { [self] result in
      do throws(AgentError) {
        let issued = try result.get()
        try checkName(in: issued.token)
        hasUsedIssuer = proof.site == nil
        accept(issued, for: min(issued.seconds ?? 0, Self.seconds))
      } catch {
        // The proof may have expired while the token API was out of reach.
        guard error.code == FaultCode.tokenExpired.rawValue, let source else { return fail(error) }
        prove(by: source, mayRepeat: false)
      }
    }
  }

  private func checkName(in token: String) throws(AgentError) {
    let name = try RelayClaims.read(token).get().agent
    if let name, agent.isEmpty || AgentName(name) == AgentName(agent) { return }
    throw AgentError(
      .auth, "forbidden", "the token is for agent \(name ?? "-"), not for \(agent)",
      remedy: "give the agent that name, or change the issuer's rule")
  }

  // MARK: results

  private func accept(_ issued: Issued, for seconds: Int64) {
    token = issued.token
    policySerial = issued.policySerial
    succession = succession == .pending ? .fresh : .steady
    usableUntil = now + .seconds(max(0, seconds))
    refusal = nil
    keyRefusedSince = nil
    endRequest(isOutage: false)
    onPolicySerial?(policySerial)
    if succession == .fresh { streams.resume(with: ()) }
    waiters.resume(with: .success(issued.token))
  }

  private func fail(_ error: AgentError) {
    if error.kind == .auth, findRenewal?() == true { return }
    // After one sign-in, a stale token means that its issuer is down.
    let isStale = error.code == FaultCode.tokenExpired.rawValue && !token.isEmpty
    let shown =
      isStale ? .issuerIsDown(error.text) : error.kind == .auth ? record(refusal: error) : error
    if isDoubted, shown.kind == .auth, succession != .pending { drop() }
    endRequest(isOutage: error.kind != .auth || succession == .pending)
    if waiters.isEmpty { client.monitor.receiveApiResult(shown) }
    waiters.resume(with: isUsable ? .success(token) : .failure(shown))
  }

  /// Returns the error that callers get. When an issuer replaces a key, its key set and the agent's token do not change at the
  /// same moment, so an agent that has signed in waits for the later one.
  private func record(refusal error: AgentError) -> AgentError {
    // After many refusals, a node no longer names the cause.
    if error.reason != .failedAuthentications {
      keyRefusedSince = hasUsedIssuer && error.concernsIssuerKey ? keyRefusedSince ?? now : nil
    }
    let waits = keyRefusedSince.map { now < $0 + Self.longestKeyWait } ?? false
    let shown = waits ? .issuerIsDown(error.text) : error
    refusal = (
      shown, now + (error.reason == .certificateExpired ? Self.expiryLife : Self.refusalLife)
    )
    return shown
  }

  /// Also schedules the renewal.
  private func endRequest(isOutage: Bool) {
    request = nil
    isDoubted = false
    doubtTimer.take()?.cancel()
    renewal.cancelAndClear()
    guard isUsable, !endsWithCertificate else { return }
    let half = (usableUntil - now).scaled(by: 0.5)
    let pause = isOutage ? min(half, Self.retryPause) : half
    renewal = loop.schedule(after: max(pause, Self.shortestPause)) { [self] in refresh() }
  }
}
