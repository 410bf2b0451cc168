public import Base
public import Http
public import Json
public import Loop
public import Token
internal import TrustMessages

/// The token API over HTTP: parses, asks the token engine, answers JSON. Every refusal is a JSON object
/// with `error` and `code`.
public final class TokenApi {
  public typealias Submit = (TokenRequest, @escaping (Result<TokenReply, Fault>) -> Void) -> Void

  /// Erases the call with this id of this skill, after its own authentication. The reply is JSON.
  public typealias EraseCall = (
    _ id: String, _ skill: String, HttpRequest, @escaping (Result<[UInt8], Fault>) -> Void
  ) -> Void
  /// Serves a path, including its authentication. The reply gets JSON, once, on the loop.
  public typealias JsonRoute = (HttpRequest, EventLoop, @escaping (Result<[UInt8], Fault>) -> Void)
    -> Void

  private let submit: Submit
  private let eraseCall: EraseCall
  private let skills: any SkillRoutes
  private let callUsage: JsonRoute
  private let allowRedacted: Bool
  private let settings: TokenSettings
  private let relays: (_ authority: String, @escaping @Sendable ([UInt8]) -> Void) -> Void
  /// Seconds asked for in, a token out. nil: strangers are refused.
  public typealias TokenForAnyone = (Int64?) throws(Fault) -> TokenReply
  private let tokenForAnyone: TokenForAnyone?
  /// Returns the serial of the policy of a token's tenant; nil: there is none.
  private let policySerial: (_ token: String) -> UInt64?

  /// `tokenForAnyone`: this node takes streams of everybody, and gives clients that ask for a token first what they
  /// ask for. `relays` makes the JSON of `GET /v1/relays`, on the loop that `receive` is called on.
  /// `submit` runs a request and calls back once, on the loop that `receive` is called on.
  public init(
    settings: TokenSettings, submit: @escaping Submit, skills: any SkillRoutes,
    callUsage: @escaping JsonRoute, allowRedacted: Bool,
    eraseCall: @escaping EraseCall, tokenForAnyone: TokenForAnyone? = nil,
    policySerial: @escaping (String) -> UInt64?,
    relays: @escaping (_ authority: String, @escaping @Sendable ([UInt8]) -> Void) -> Void = {
      $1(JsonValue.object([("relays", .array([]))]).bytes)
    }
  ) {
    self.settings = settings
    self.submit = submit
    self.eraseCall = eraseCall
    self.skills = skills
    self.callUsage = callUsage
    self.relays = relays
    self.policySerial = policySerial
    self.allowRedacted = allowRedacted
    self.tokenForAnyone = tokenForAnyone
  }

  public func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    do throws(Fault) {
      guard let route = try ApiRouter.route(request.path) else {
        throw Fault(.notFound, ReleasedTexts.noSuchApiPath, reason: .noSuchApiPath)
      }
      guard route.methods.contains(request.method) else {
        var answer = ApiAnswer(
          status: 405, code: "bad_request",
          "this path accepts \(route.methods.joined(separator: ", "))")
        answer.headers.append(("allow", route.methods.joined(separator: ", ")))
        respond(answer, responder)
        return
      }
      switch route {
      case .openapi:
        responder.respond(
          HttpResponse(
            status: 200, headers: [("content-type", "application/yaml")],
            body: Array(openApiText.utf8)))
      case .callUsage: callUsage(request, responder.loop) { self.respond($0, responder) }
      case .skills: skills.search(request, on: responder.loop) { self.respond($0, responder) }
      case .skill(let name):
        skills.describe(name, request, on: responder.loop) { self.respond($0, responder) }
      case .call(let id, let skill): eraseCall(id, skill, request) { self.respond($0, responder) }
      default: try ask(route, request, responder)
      }
    } catch {
      respond(ApiAnswer(error, wall: responder.loop.now.wall), responder)
    }
  }

  private func ask(
    _ route: ApiRouter.Route, _ request: HttpRequest, _ responder: HttpResponder
  ) throws(Fault) {
    let text = ApiRouter.credential(request.header("authorization")) ?? ""
    let peer = Self.host(request.peer.text)
    if let (token, foreign) = try TrustRoute.foreignRequest(
      route, authorization: request.header("authorization"), query: request.query,
      body: request.body)
    {
      return run(TokenRequest(.foreign(token, peer: peer), .trust(foreign)), responder)
    }
    if text.isEmpty, route != .tokens || tokenForAnyone == nil { throw Fault(.unauthorized) }
    let caller: TokenCaller =
      allowRedacted && text == JWT.hiddenKey ? .redacted(peer: peer) : .bearer(text, peer: peer)
    if route == .relays { return listRelays(caller, at: request.header("host") ?? "", responder) }
    if ["POST", "PUT"].contains(request.method), !request.body.isEmpty,
      !ApiRouter.isJson(request.header("content-type"))
    {
      refuse(
        ApiAnswer(status: 415, code: "bad_request", "the body must be application/json"), caller,
        responder)
      return
    }
    let action: TokenAction
    do throws(Fault) {
      let query = try ApiQuery(request.query)
      guard
        let read = try ApiRouter.action(
          route, request.method, query: query, body: request.body, adjustLife: settings.adjustedLife
        )
      else { throw Fault(.internal, "a route without an action") }
      action = read
    } catch {
      refuse(ApiAnswer(error, wall: responder.loop.now.wall), caller, responder)
      return
    }
    run(TokenRequest(caller, action), responder)
  }

  private func run(_ request: TokenRequest, _ responder: HttpResponder) {
    submit(request) { [self] result in
      let wall = responder.loop.now.wall
      do throws(Fault) {
        let reply: TokenReply
        switch result {
        case .success(let done): reply = done
        case .failure(let fault): reply = try answerStranger(request, fault)
        }
        respond(answer(reply, to: request.action, wall: wall), responder)
      } catch {
        respond(ApiAnswer(error, wall: wall), responder)
      }
    }
  }

  private func answer(_ reply: TokenReply, to action: TokenAction, wall: Instant) -> ApiAnswer {
    var answer = ApiAnswer(reply, wall: wall)
    if case .token(let token, _, _) = reply, let serial = policySerial(token) {
      answer.add("policy_serial", .integer(Int64(clamping: serial)))
    } else if case .trust(.putPolicy) = action, case .trust(.policy(let stored)) = reply {
      answer.add("revoked_keys", .strings(stored.revokedKeys))
      answer.add("unconfirmed", .strings(stored.unconfirmed))
    }
    return answer
  }

  /// Somebody this node does not know: gets a token where streams need none, and nothing that is a tenant's.
  private func answerStranger(_ request: TokenRequest, _ fault: Fault) throws(Fault) -> TokenReply {
    if case .foreign = request.caller { throw fault }
    guard let tokenForAnyone, fault.code == .unauthorized, fault.reason != .staleProof else {
      throw fault
    }
    if case .issueToken(let seconds, _) = request.action.fallback ?? request.action {
      return try tokenForAnyone(seconds)
    }
    throw Fault(
      .unauthorized,
      "\(fault.detail.isEmpty ? "no valid credential" : fault.detail); streams need none here (--auth open), "
        + "but this call acts for a tenant and requires its API key")
  }

  private func isWelcomeStranger(_ fault: Fault) -> Bool {
    tokenForAnyone != nil && fault.code == .unauthorized
  }

  private func listRelays(_ caller: TokenCaller, at authority: String, _ responder: HttpResponder) {
    submit(TokenRequest(caller, .authenticate)) { [self] result in
      if case .failure(let fault) = result, !isWelcomeStranger(fault) {
        respond(ApiAnswer(fault, wall: responder.loop.now.wall), responder)
        return
      }
      let holder = LoopBound(responder, on: responder.loop)
      relays(authority) { holder.value.respond(Self.response(json: $0)) }
    }
  }

  /// Refuses a faulty request. The fault is told, and counted, only to callers that may ask at all.
  private func refuse(_ answer: ApiAnswer, _ caller: TokenCaller, _ responder: HttpResponder) {
    submit(TokenRequest(caller, .authenticate)) { [self] result in
      switch result {
      case .success: respond(answer, responder)
      case .failure(let fault) where isWelcomeStranger(fault): respond(answer, responder)
      case .failure(let fault):
        respond(ApiAnswer(fault, wall: responder.loop.now.wall), responder)
      }
    }
  }

  private func respond(_ answer: ApiAnswer, _ responder: HttpResponder) {
    responder.respond(
      Self.response(json: answer.body.bytes, status: answer.status, headers: answer.headers))
  }

  private func respond(_ result: Result<[UInt8], Fault>, _ responder: HttpResponder) {
    switch result {
    case .success(let json): responder.respond(Self.response(json: json))
    case .failure(let fault): respond(ApiAnswer(fault, wall: responder.loop.now.wall), responder)
    }
  }

  private static func response(json: [UInt8], status: Int = 200, headers: [(String, String)] = [])
    -> HttpResponse
  {
    HttpResponse(
      status: status,
      headers: [("content-type", "application/json"), ("cache-control", "no-store")] + headers,
      body: json)
  }

  /// A peer's address without its port; of IPv6 the first 64 bits, which one customer has.
  public static func host(_ text: String) -> String {
    guard let colon = text.lastIndex(of: ":"), !text.hasPrefix("unix:") else { return text }
    let host = text[..<colon]
    guard host.hasPrefix("[") else { return String(host) }
    let groups = host.dropFirst().split(separator: ":", omittingEmptySubsequences: false)
    return groups.prefix { !$0.isEmpty }.prefix(4).joined(separator: ":") + "::"
  }
}
