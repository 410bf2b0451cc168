internal import Base
internal import Http
internal import Json

/// A2A over HTTP+JSON: paths and verbs in place of methods (A2A 1.0, section 11). Those of 0.3 begin with `/v1`.
struct A2ARest {
  /// A path of the binding, and what its verbs do there.
  struct Route {
    var isEarlier: Bool
    var tenant = ""
    var taskID = ""
    var hookID = ""
    var verbs: [String: A2AOperation]

    /// nil: the path is none of this binding. In 1.0 a tenant may stand before it.
    init?(_ path: String, verb: String) {
      let names = path.split(separator: "/", omittingEmptySubsequences: false).dropFirst()
      if let route = Route(names) {
        self = route
        return
      }
      // Any other path takes JSON-RPC.
      guard let tenant = names.first.flatMap({ Text.percentDecode($0) }),
        let route = Route(names.dropFirst()), !route.isEarlier, route.verbs[verb] != nil
      else { return nil }
      self = route
      self.tenant = tenant
    }

    private init?(_ all: ArraySlice<Substring>) {
      isEarlier = all.first == "v1"
      let names = isEarlier ? all.dropFirst() : all
      let parts = names.compactMap { Text.percentDecode($0) }
      guard parts.count == names.count, let first = parts.first else { return nil }
      switch (first, parts.count) {
      case ("message:send", 1): verbs = ["POST": .send]
      case ("message:stream", 1): verbs = ["POST": .sendStreaming]
      case ("tasks", 1): verbs = ["GET": .listTasks]
      case ("extendedAgentCard", 1), ("card", 1): verbs = ["GET": .extendedCard]
      case ("tasks", 2):
        // The verb stands behind the last colon: an id may have others.
        taskID = parts[1]
        if taskID.hasSuffix(":cancel") {
          taskID.removeLast(":cancel".count)
          verbs = ["POST": .cancelTask]
        } else if taskID.hasSuffix(":subscribe") {
          taskID.removeLast(":subscribe".count)
          verbs = ["POST": .subscribe, "GET": .subscribe]
        } else {
          verbs = ["GET": .getTask]
        }
      case ("tasks", 3) where parts[2] == "pushNotificationConfigs":
        taskID = parts[1]
        verbs = ["POST": .createHook, "GET": .listHooks]
      case ("tasks", 4) where parts[2] == "pushNotificationConfigs":
        taskID = parts[1]
        hookID = parts[3]
        verbs = ["GET": .getHook, "DELETE": .deleteHook]
      default: return nil
      }
    }
  }

  private let desk: A2ADesk
  private let caller: Caller
  private let responder: HttpResponder
  private let form: A2AForm
  private let type: String

  init(
    _ desk: A2ADesk, _ caller: Caller, _ request: HttpRequest, _ route: Route,
    _ responder: HttpResponder
  ) {
    self.desk = desk
    self.caller = caller
    self.responder = responder
    form = route.isEarlier ? .earlierProto : .current
    let isOwn = request.header("content-type")?.hasPrefix("application/a2a+json") == true
    type = isOwn ? "application/a2a+json" : "application/json"
  }

  func run(_ request: HttpRequest, _ route: Route, _ version: String) {
    do throws(A2AFault) {
      try A2AVersion.check(version)
      guard let operation = route.verbs[request.method] else {
        return responder.respond(
          HttpResponse(
            status: 405, headers: [("allow", route.verbs.keys.sorted().joined(separator: ", "))]))
      }
      let call = try operation.call(try parameters(request, route, operation), form)
      call.isStreamed ? stream(call) : answer(call)
    } catch {
      SidecarMetrics.shared.countBridge(.inbound, .error)
      fail(error)
    }
  }

  /// The body, the query and the ids of the path together, as JSON-RPC would have them.
  private func parameters(
    _ request: HttpRequest, _ route: Route, _ operation: A2AOperation
  ) throws(A2AFault) -> JsonValue {
    var fields: [String: JsonValue] = [:]
    if !request.body.isEmpty {
      guard let found = try JsonValue.request(request.body).fields else {
        throw A2AFault(.parse, "Invalid JSON payload")
      }
      fields = found
    }
    guard let query = request.parameters else { throw A2AFault(.request, "the query is malformed") }
    for (name, value) in query { fields[name] = .string(value) }
    if !route.tenant.isEmpty { fields["tenant"] = .string(route.tenant) }
    if route.taskID.isEmpty { return .keyed(fields) }
    switch operation {
    case .createHook, .listHooks: fields["taskId"] = .string(route.taskID)
    case .getHook, .deleteHook:
      fields["taskId"] = .string(route.taskID)
      fields["id"] = .string(route.hookID)
    default: fields["id"] = .string(route.taskID)
    }
    return .keyed(fields)
  }

  private func answer(_ call: A2ACall) {
    desk.answer(call, of: caller) { [self] result in
      switch result {
      case .success(let reply): respond(200, form.json(reply))
      case .failure(let fault): fail(fault)
      }
    }
  }

  private func stream(_ call: A2ACall) {
    desk.follow(call, of: caller) { [self] result in
      switch result {
      case .success(let stream):
        let subject = stream.subject
        A2AEventBody(stream, on: desk.loop) { [form] event in
          form.json(event, of: subject)
        } refusal: { [self] fault in
          json(fault)
        }.answer(responder)
      case .failure(let fault): fail(fault)
      }
    }
  }

  private func respond(_ status: Int, _ json: JsonValue) {
    responder.respond(
      HttpResponse(status: status, headers: [("content-type", type)], body: json.bytes))
  }

  private func fail(_ fault: A2AFault) { respond(fault.names.http, json(fault)) }

  private func json(_ fault: A2AFault) -> JsonValue {
    let names = fault.names
    if form == .earlierProto {
      return .keyed(["type": .string(names.earlier), "message": .string(fault.text)])
    }
    return .keyed([
      "error": .keyed([
        "code": .count(names.http), "status": .string(names.grpcName),
        "message": .string(fault.text), "details": .array(fault.details),
      ])
    ])
  }
}
