internal import Base
internal import Digest
internal import Http
internal import Json
internal import Loop

/// The agent for programs that speak A2A over HTTP: its card, JSON-RPC and HTTP+JSON. Lives on the loop.
///
/// Without tokens, every caller sees the tasks of all callers. Only tasks since the daemon's start are visible, and a
/// repeated message gets its earlier task only until the daemon exits.
final class HttpBridge: HttpHandler {
  private let desk: A2ADesk
  private let cards: CardExchange
  private let access: PortAccess
  /// Where callers reach it when another server stands in front; nil: by the name that they call it.
  private let place: WebAddress?
  /// The document that the agent's did:web stands for; nil: it has no such name.
  private let document: (path: String, body: [UInt8])?
  /// The version of A2A whose card a caller gets who names none.
  private let cardVersion: String

  init(
    _ desk: A2ADesk, _ cards: CardExchange, _ access: PortAccess, place: WebAddress?,
    cardVersion: String,
    document: (path: String, body: [UInt8])?
  ) {
    self.desk = desk
    self.cards = cards
    self.access = access
    self.place = place
    self.cardVersion = cardVersion
    self.document = document
  }

  func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    let isRead = request.method == "GET" || request.method == "HEAD"
    let version =
      request.header("a2a-version")
      ?? request.parameters?.first { $0.name.lowercased() == "a2a-version" }?.value ?? ""
    if isRead, A2ACard.paths.contains(request.path) { return showCard(request, version, responder) }
    if isRead, let document, request.path == document.path {
      return responder.respond(
        HttpResponse(
          status: 200, headers: [("content-type", "application/json")], body: document.body))
    }
    let authorization = request.header("authorization")
    guard let caller = access.caller(of: authorization) else {
      return responder.respond(challenge(authorization))
    }
    guard isFromProgram(request) else {
      return responder.respond(
        .refusal(403, code: "forbidden", "web pages may not act for the agent"))
    }
    if let route = A2ARest.Route(request.path, verb: request.method) {
      return A2ARest(desk, caller, request, route, responder).run(request, route, version)
    }
    switch request.method {
    case "POST":
      var call = A2AJsonRpc(desk, caller, responder)
      call.run(request, version)
    case "GET", "HEAD":
      responder.respond(.refusal(404, code: "not_found", "the card is at \(A2ACard.paths[0])"))
    default: responder.respond(.refusal(405, code: "bad_request", "calls are POSTs"))
    }
  }

  func refusalOfLargeBody(authorization: String?) -> HttpResponse? {
    access.caller(of: authorization) == nil ? challenge(authorization) : nil
  }

  private func challenge(_ authorization: String?) -> HttpResponse {
    SidecarMetrics.shared.countBridge(.inbound, .unauthenticated)
    return PortAccess.challenge(to: authorization)
  }

  /// Browsers name the page's site with every call but a GET. A page can send that one where its site's name leads, to this
  /// machine for instance: so a GET must come by a name that no site has. A certificate or a token rules such a page out.
  private func isFromProgram(_ request: HttpRequest) -> Bool {
    if request.header("origin") != nil { return false }
    guard request.method == "GET", !request.isSecure, !access.requiresToken else { return true }
    guard let host = request.header("host"), let named = WebAddress("http://\(host)/") else {
      return false
    }
    let isNumeric = named.host.contains(":") || named.host.allSatisfy { $0.isNumber || $0 == "." }
    return isNumeric || !named.host.contains(".") || named.host == place?.host
  }

  private func showCard(_ request: HttpRequest, _ asked: String, _ responder: HttpResponder) {
    guard let card = cards.own else {
      return responder.respond(.refusal(404, code: "not_found", "the agent has no card yet"))
    }
    let scheme = request.isSecure ? "https" : "http"
    var url = place?.description ?? "\(scheme)://\(request.header("host") ?? "localhost")"
    while url.hasSuffix("/") { url.removeLast() }
    // The other paths are older than 1.0.
    let version = asked.isEmpty && request.path == A2ACard.paths[0] ? cardVersion : asked
    let isCurrent = !version.isEmpty && !version.hasPrefix("0.")
    let shown = A2ACard(
      card: card, place: url, hasHooks: desk.hasHooks, isCurrent: isCurrent,
      requiresToken: access.requiresToken)
    let body = shown.json.bytes
    let tag = "\"\(Text.hex(sha256(body).prefix(16)))\""
    let headers = [
      ("content-type", "application/json"), ("etag", tag), ("cache-control", "max-age=60"),
      ("vary", "host, a2a-version"),
    ]
    let isKnown = request.header("if-none-match")?.contains(tag) == true
    responder.respond(
      HttpResponse(status: isKnown ? 304 : 200, headers: headers, body: isKnown ? [] : body))
  }
}
