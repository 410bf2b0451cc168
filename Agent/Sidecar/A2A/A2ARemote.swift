internal import Base
internal import Grpc
internal import Http
internal import Json
internal import TaskMessages

/// Another agent's server, how it is spoken to, and the task there. A value: it makes requests and reads answers.
struct A2ARemote: Equatable {
  /// By their names in a card.
  enum Binding: String {
    case jsonRpc = "JSONRPC"
    case rest = "HTTP+JSON"
    case grpc = "GRPC"
  }

  var address: WebAddress
  var binding: Binding
  var form: A2AForm
  var source: OutboundRules.Source
  /// From the card's interface; every request has it.
  var tenant = ""
  /// The ids there; empty: not known yet.
  var taskID = ""
  var contextID = ""
  /// The task's last message has not reached the server, and is not under way.
  var isUnsent = false
  /// How the address was found, for the reason of a failure. Not stored.
  var remark = ""

  init(
    address: WebAddress, binding: Binding = .jsonRpc, form: A2AForm, source: OutboundRules.Source
  ) {
    self.address = address
    self.binding = binding
    self.form = form
    self.source = source
  }

  // MARK: requests

  /// Why the message cannot be carried to this server; nil: it can.
  func flaw(of message: AnycastMessage) -> String? {
    if let flaw = message.parts.compactMap(\.flaw).first { return flaw }
    guard binding == .grpc, parameters(message).containsScalar(\.isLargeInteger) else { return nil }
    return "the message has an integer beyond 2^53, which gRPC's google.protobuf.Value would round"
  }

  private func parameters(_ message: AnycastMessage) -> JsonValue {
    let subject = A2ASubject(taskID: taskID, contextID: contextID)
    var fields = A2AForm.annex(.request, of: message.parts)
    fields["message"] = form.json(message, of: subject)
    // News are asked for: a call that waits for hours would be lost with its connection.
    if form == .current { fields["configuration"] = .keyed(["returnImmediately": .bool(true)]) }
    if form == .earlier || form == .earlierProto {
      fields["configuration"] = .keyed(["blocking": .bool(false)])
    }
    return .keyed(fields)
  }

  func send(_ message: AnycastMessage) -> WebRequest {
    request(.send, "POST", "/message:send", parameters(message))
  }

  func ask() -> WebRequest { request(.getTask, "GET", "/tasks/\(Text.urlComponent(taskID))", name) }

  func cancel() -> WebRequest {
    request(.cancelTask, "POST", "/tasks/\(Text.urlComponent(taskID)):cancel", name)
  }

  /// The parameters that name the task.
  private var name: JsonValue {
    .keyed(form == .earlierProto ? ["name": .string("tasks/\(taskID)")] : ["id": .string(taskID)])
  }

  private var schema: A2ASchema { form == .current ? .current : .earlier }

  private func request(
    _ operation: A2AOperation, _ verb: String, _ path: String, _ given: JsonValue
  ) -> WebRequest {
    var fields = given.fields ?? [:]
    let hasTenant = !tenant.isEmpty && form == .current
    if hasTenant { fields["tenant"] = .string(tenant) }
    var request = WebRequest(
      "POST", address, timeout: .seconds(Limits.a2aCallSeconds), answerBytes: Limits.webAnswerBytes)
    if binding != .grpc {
      request.headers = [("content-type", "application/json"), ("accept", "application/json")]
    }
    if form != .anycast {
      request.headers.append(("a2a-version", form == .current ? "1.0" : "0.3"))
    }
    switch binding {
    case .jsonRpc:
      request.body =
        JsonValue.keyed([
          "jsonrpc": .string("2.0"), "id": .string("1"), "method": .string(method(operation)),
          "params": .keyed(fields),
        ]).bytes
    case .rest:
      var base = address.target.prefix { $0 != "?" }
      let query = String(address.target.dropFirst(base.count))
      while base.hasSuffix("/") { base.removeLast() }
      let prefix = form != .current ? "/v1" : hasTenant ? "/" + Text.urlComponent(tenant) : ""
      request.method = verb
      request.address = address.at("\(base)\(prefix)\(path)\(query)")
      if verb == "POST" { request.body = JsonValue.keyed(fields).bytes }
    case .grpc:
      let package = form == .current ? "lf.a2a.v1" : "a2a.v1"
      request.address = address.at("/\(package).A2AService/\(operation.rawValue)")
      request.body = schema.bytes(.keyed(fields), as: operation.rawValue + "Request")
    }
    return request
  }

  private func method(_ operation: A2AOperation) -> String {
    if form == .current { return operation.rawValue }
    if form == .anycast, operation == .send { return "tasks/send" }
    return A2AOperation.earlier.first { $0.value == operation }?.key ?? operation.rawValue
  }

  // MARK: answers

  enum News: Equatable {
    case task(AnycastTask)
    /// The agent has answered with words alone: there is no task.
    case message(AnycastMessage)
    /// The server is down. `wasSent`: it may have acted on the request.
    case outage(String, wasSent: Bool)
    /// The server knows no such method.
    case noMethod(String)
    /// The server has failed, or its answer makes no sense; the next one may.
    case glitch(String)
    /// Asking again would not help.
    case refusal(String)
  }

  /// True for the statuses of a server, or a proxy before it, that is out of order for a while.
  static func isOutage(_ status: Int) -> Bool { status >= 500 || status == 408 || status == 429 }

  static func describe(_ status: Int) -> String {
    "HTTP status \(status)" + (status == 401 || status == 403 ? credentialsHint : "")
  }

  private static let credentialsHint = " (see outbound.credentials)"

  func read(_ result: Result<OutboundClient.Reply, WebFault>, of operation: A2AOperation) -> News {
    let answer: WebAnswer
    switch result {
    case .success(let reply): answer = reply.answer
    case .failure(let fault):
      let why = "\(address.authority): \(fault)"
      return fault.isPermanent ? .refusal(why) : .outage(why, wasSent: fault.wasSent)
    }
    do throws(A2AFault) {
      return binding == .grpc ? try readGrpc(answer, operation) : try readHttp(answer)
    } catch {
      if error.kind == .agentAnswer { return .glitch(error.text) }
      return .refusal("the answer of the agent's server cannot be carried: \(error.text)")
    }
  }

  private func readHttp(_ answer: WebAnswer) throws(A2AFault) -> News {
    let status = answer.status
    let json = JsonValue(a2a: answer.body)
    let error = json?.given("error")
    if (200..<300).contains(status), error == nil {
      guard let json else {
        do throws(JsonSyntaxError) {
          _ = try JsonReader.read(answer.body, within: JsonValue.a2aBounds)
        } catch {
          return .glitch("the agent's server answers invalid JSON: \("\(error)".prefix(200))")
        }
        invariantFailure("the same bytes are JSON and are not")
      }
      return try news(binding == .rest ? json : json["result"] ?? .null)
    }
    let text = (error?["message"] ?? error ?? json?["message"])?.text ?? ""
    let how = status == 200 ? "refuses" : "answers \(Self.describe(status))"
    let why = "the agent's server \(how)" + (text.isEmpty ? "" : ": \(text.prefix(300))")
    let kind = A2AFault.Kind.allCases.first {
      error?["code"] == .count(A2AFault($0, "").names.code)
    }
    switch kind {
    case .method?: return .noMethod(why)
    case .failure?, .busy?, .agentAnswer?, nil: break
    default: return .refusal(why)
    }
    if Self.isOutage(status) { return .outage(why, wasSent: ![408, 429, 503].contains(status)) }
    // A proxy without a server behind it may answer 404, but not in A2A's words.
    if status == 404, text.isEmpty, !taskID.isEmpty { return .outage(why, wasSent: false) }
    return status < 300 ? .glitch(why) : .refusal(why)
  }

  private func readGrpc(_ answer: WebAnswer, _ operation: A2AOperation) throws(A2AFault) -> News {
    let status = answer.header("grpc-status").flatMap { UInt8($0) }.flatMap(GrpcStatus.init)
    let why = "the agent's server refuses: \(answer.header("grpc-message")?.prefix(300) ?? "")"
    switch status ?? .unknown {
    case .ok:
      let type = operation == .send ? "SendMessageResponse" : "Task"
      return try news(try schema.json(answer.body, as: type))
    case .unavailable, .deadlineExceeded, .cancelled: return .outage(why, wasSent: true)
    case .resourceExhausted, .internal, .unknown, .aborted: return .glitch(why)
    case .unauthenticated, .permissionDenied: return .refusal(why + Self.credentialsHint)
    default: return .refusal(why)
    }
  }

  private func news(_ json: JsonValue) throws(A2AFault) -> News {
    let result = json.camelCased
    if let task = try form.task(result.given("task") ?? result) { return .task(task) }
    let message = result.given("message") ?? result
    guard message["parts"] != nil || message["content"] != nil else {
      return .glitch("the agent's server answers with neither a task nor a message")
    }
    return .message(try form.message(message))
  }

  // MARK: storing

  /// As it stands on the disk.
  var row: [UInt8] {
    var origin = JsonValue.null
    if case .local(let typed) = source { origin = .string(typed.description) }
    return JsonValue.keyed([
      "address": .string(address.description), "isRest": .bool(binding == .rest),
      "isGrpc": .bool(binding == .grpc), "form": .string(form.rawValue), "origin": origin,
      "tenant": .string(tenant), "taskID": .string(taskID), "contextID": .string(contextID),
      "isUnsent": .bool(isUnsent),
    ]).bytes
  }

  /// A row of 0.1.0 has no origin: its address stays trusted.
  init?(row: [UInt8]) {
    guard let json = JsonValue(a2a: row), let address = WebAddress(json["address"]?.text ?? ""),
      let form = A2AForm(rawValue: json["form"]?.text ?? "")
    else { return nil }
    let origin = json["origin"].map { WebAddress($0.text ?? "") } ?? address.origin
    let binding: Binding =
      json["isGrpc"]?.truth == true ? .grpc : json["isRest"]?.truth == true ? .rest : .jsonRpc
    self.init(
      address: address, binding: binding, form: form, source: origin.map { .local($0) } ?? .remote)
    tenant = json["tenant"]?.text ?? ""
    taskID = json["taskID"]?.text ?? ""
    contextID = json["contextID"]?.text ?? ""
    isUnsent = json["isUnsent"]?.truth ?? false
  }
}
