internal import Base
public import Http
internal import Json

/// The decision about a request of Streamable HTTP.
public enum McpHttpStep: Sendable {
  case respond(HttpResponse)
  /// Call the tool, then respond with what `McpEngine.response` makes of its result.
  case call(McpHttpCall)
}

/// A call of a tool that came over HTTP.
public struct McpHttpCall: Sendable {
  public let call: McpCall
  /// The client reads events only.
  let acceptsEvents: Bool
}

/// One endpoint, whatever the path, for POSTs. There are no sessions, which the protocol leaves to the server: clients that have
/// one fail when its server begins anew. The server says nothing unasked, so that there is no stream to GET.
extension McpEngine {
  /// Decides about a request.
  public func receive(_ request: HttpRequest) -> McpHttpStep {
    if let refusal = Self.gate(request) { return .respond(refusal) }
    let revision = request.header("mcp-protocol-version") ?? ""
    switch McpMessage.read(request.body) {
    case .failure(let refusal): return .respond(Self.refusal(refusal))
    case .success(.request(let message)):
      let isModern = message.isModern || McpRevision.modern.contains(revision)
      let problem = isModern ? message.modernProblem(in: request) : Self.problem(revision)
      if let problem { return .respond(Self.refusal(problem, to: message.id)) }
      return finish(serve(message), isModern: isModern, !Self.acceptsJson(request))
    case .success(.notification), .success(.response):
      let isKnown = McpRevision.modern.contains(revision)
      if let problem = isKnown ? nil : Self.problem(revision) {
        return .respond(Self.refusal(problem))
      }
      return .respond(HttpResponse(status: 202))
    }
  }

  /// Revisions before 2025-06-18 do not name themselves.
  private static func problem(_ revision: String) -> McpRefusal? {
    revision.isEmpty || McpRevision.greeting.contains(revision) ? nil : .revision(revision)
  }

  public func response(to call: McpHttpCall, _ result: McpResult) -> HttpResponse {
    Self.response(answer(call.call, result), asEvents: call.acceptsEvents)
  }

  private func finish(_ step: McpStep, isModern: Bool, _ acceptsEvents: Bool) -> McpHttpStep {
    switch step {
    case .call(let call): return .call(McpHttpCall(call: call, acceptsEvents: acceptsEvents))
    case .answer(let answer):
      // Since 2026-07-28 errors of the protocol have a status; a proxy can tell them then.
      var status = 200
      if isModern, let code = answer["error"]?["code"]?.whole {
        status = code == McpRefusal.Code.noMethod.rawValue ? 404 : 400
      }
      return .respond(
        Self.response(answer, status: status, asEvents: acceptsEvents && status == 200))
    case .cancel, .nothing: return .respond(HttpResponse(status: 202))
    }
  }

  // MARK: checks

  /// The refusal of a request whose head does not fit; nil: it does.
  private static func gate(_ request: HttpRequest) -> HttpResponse? {
    if let origin = request.header("origin"), !isNear(origin) {
      return refusal(403, "web pages of other machines may not call tools")
    }
    guard request.method == "POST" else {
      var response = refusal(405, "messages are POSTs")
      response.headers.append(("allow", "POST"))
      return response
    }
    guard acceptsJson(request) || accepted(request).contains("text/event-stream") else {
      return refusal(406, "accept lists application/json and text/event-stream")
    }
    let type = request.header("content-type")?.lowercased() ?? ""
    let isJson = type.split(separator: ";").first?.split(separator: " ") == ["application/json"]
    return isJson ? nil : refusal(415, "content-type is application/json")
  }

  /// Browsers name the site of the page with every POST. Pages of this machine may call; a name that somebody else has pointed
  /// here is not among these.
  private static func isNear(_ origin: String) -> Bool {
    ["http://localhost", "http://127.0.0.1", "http://[::1]"].contains {
      origin == $0 || origin.hasPrefix($0 + ":")
    }
  }

  private static func accepted(_ request: HttpRequest) -> String {
    let all = request.headers.filter { $0.name == "accept" }.map(\.value)
    return all.isEmpty ? "*/*" : all.joined(separator: ",").lowercased()
  }

  private static func acceptsJson(_ request: HttpRequest) -> Bool {
    let accepted = accepted(request)
    return ["application/json", "application/*", "*/*"].contains { accepted.contains($0) }
  }

  // MARK: responses

  private static func refusal(_ problem: McpRefusal, to id: JsonValue = .null) -> HttpResponse {
    response(problem.answer(to: id), status: 400)
  }

  private static func refusal(_ status: Int, _ why: String) -> HttpResponse {
    response(McpRefusal(.noRequest, why).answer(to: .null), status: status)
  }

  private static func response(
    _ answer: JsonValue, status: Int = 200, asEvents: Bool = false
  ) -> HttpResponse {
    if asEvents {
      return HttpResponse(
        status: status, headers: [("content-type", "text/event-stream")],
        body: Array("event: message\ndata: ".utf8) + answer.bytes + Array("\n\n".utf8))
    }
    return HttpResponse(
      status: status, headers: [("content-type", "application/json")], body: answer.bytes)
  }
}

extension McpRequest {
  /// The same over HTTP, where the fields of the head repeat what the body says.
  func modernProblem(in request: HttpRequest) -> McpRefusal? {
    guard let revision else { return modernProblem }
    var pairs = [("mcp-protocol-version", revision), ("mcp-method", method)]
    if method == "tools/call", let name = parameters?["name"]?.text {
      pairs.append(("mcp-name", name))
    }
    for (field, value) in pairs {
      guard let said = request.header(field) else {
        return McpRefusal(.headersDiffer, "\(field) is missing")
      }
      if Self.plain(said) != value {
        return McpRefusal(.headersDiffer, "\(field) is not what the body says")
      }
    }
    return modernProblem
  }

  /// Values beyond plain ASCII are written as `=?base64?...?=`.
  private static func plain(_ value: String) -> String? {
    guard value.hasPrefix("=?base64?"), value.hasSuffix("?="), value.utf8.count >= 11 else {
      return value
    }
    let digits = String(value.dropFirst(9).dropLast(2))
    return StandardBase64.decode(digits).flatMap { String(validating: $0, as: UTF8.self) }
  }
}
