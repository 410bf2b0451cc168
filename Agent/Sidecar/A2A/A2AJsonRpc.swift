internal import Http
internal import Json

/// A2A over JSON-RPC: one call of version 1.0, of 0.3, or of AgentAnycast's `tasks/send`.
struct A2AJsonRpc {
  private let desk: A2ADesk
  private let caller: Caller
  private let responder: HttpResponder
  private var id = JsonValue.null
  private var form = A2AForm.current

  init(_ desk: A2ADesk, _ caller: Caller, _ responder: HttpResponder) {
    self.desk = desk
    self.caller = caller
    self.responder = responder
  }

  mutating func run(_ request: HttpRequest, _ version: String) {
    do throws(A2AFault) {
      let call = try read(try .request(request.body), version)
      call.isStreamed ? stream(call) : answer(call)
    } catch {
      SidecarMetrics.shared.countBridge(.inbound, .error)
      fail(error)
    }
  }

  private mutating func read(_ json: JsonValue, _ version: String) throws(A2AFault) -> A2ACall {
    switch json["id"] {
    case .string?, .integer?, .digits?, .number?: id = json["id"] ?? .null
    case .null?, nil: break
    default: throw A2AFault(.request, "an id is text or a number")
    }
    guard json["jsonrpc"] == .string("2.0"), let method = json["method"]?.text else {
      throw A2AFault(.request, "no request of JSON-RPC 2.0")
    }
    let isAnycast = method == "tasks/send"
    let earlier = isAnycast ? A2AOperation.send : A2AOperation.earlier[method]
    form = isAnycast ? .anycast : earlier == nil ? .current : .earlier
    try A2AVersion.check(version)
    guard let operation = earlier ?? A2AOperation(rawValue: method) else {
      throw A2AFault(.method, "Method not found")
    }
    let parameters = json["params"] ?? .keyed([:])
    guard case .object = parameters else {
      throw A2AFault(.parameters, "params is an object")
    }
    return try operation.call(parameters, form, isStrict: !isAnycast)
  }

  private func answer(_ call: A2ACall) {
    desk.answer(call, of: caller) { [self] result in
      switch result {
      case .success(let reply): respond("result", form.json(reply))
      case .failure(let fault): fail(fault)
      }
    }
  }

  private func stream(_ call: A2ACall) {
    desk.follow(call, of: caller) { [self] result in
      switch result {
      case .success(let stream):
        let subject = stream.subject
        A2AEventBody(stream, on: desk.loop) { [self] event in
          envelope("result", form.json(event, of: subject))
        } refusal: { [self] fault in
          envelope("error", Self.json(fault))
        }.answer(responder)
      case .failure(let fault): fail(fault)
      }
    }
  }

  private func envelope(_ name: String, _ value: JsonValue) -> JsonValue {
    .keyed(["jsonrpc": .string("2.0"), "id": id, name: value])
  }

  private func respond(_ name: String, _ value: JsonValue) {
    responder.respond(
      HttpResponse(
        status: 200, headers: [("content-type", "application/json")],
        body: envelope(name, value).bytes))
  }

  private func fail(_ fault: A2AFault) { respond("error", Self.json(fault)) }

  private static func json(_ fault: A2AFault) -> JsonValue {
    var fields: [String: JsonValue] = [
      "code": .count(fault.names.code), "message": .string(fault.text),
    ]
    let details = fault.details
    if !details.isEmpty { fields["data"] = .array(details) }
    return .keyed(fields)
  }
}

enum A2AVersion {
  /// Versions are told apart by their first two numbers; none means 0.3, whose calls have names of their own.
  static func check(_ text: String) throws(A2AFault) {
    let version = text.split(separator: ".").prefix(2).joined(separator: ".")
    guard ["", "1.0", "0.3"].contains(version) else {
      throw A2AFault(.version, "A2A \(text.prefix(20)) is not spoken here, but 1.0 and 0.3")
    }
  }
}

extension A2AFault {
  static let domain = "a2a-protocol.org"

  /// The details that clients read, as the JSON of google.rpc's messages.
  var details: [JsonValue] {
    let type = "type.googleapis.com/google.rpc."
    var all: [JsonValue] = []
    if !names.reason.isEmpty {
      all.append(
        .keyed([
          "@type": .string(type + "ErrorInfo"), "reason": .string(names.reason),
          "domain": .string(Self.domain),
        ]))
    }
    if !field.isEmpty {
      let violation = ["field": JsonValue.string(field), "description": .string(text)]
      all.append(
        .keyed([
          "@type": .string(type + "BadRequest"), "fieldViolations": .array([.keyed(violation)]),
        ]))
    }
    return all
  }
}
