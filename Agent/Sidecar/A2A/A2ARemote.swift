internal import AgentKit
internal import Base
internal import Http
internal import TaskMessages

/// Another agent's server, how it is spoken to, and the task there. A value: it makes requests and reads answers.
struct A2ARemote: Equatable {
  var address: WebAddress
  /// HTTP+JSON, else JSON-RPC.
  var isRest = false
  var form = A2AForm.current
  /// The ids there; empty: not known yet.
  var taskID = ""
  var contextID = ""

  // MARK: its card

  /// Where the card of an agent may be, the likeliest place first.
  static func cards(of address: WebAddress) -> [WebAddress] {
    if address.target.hasSuffix(".json") { return [address] }
    var base = String(address.target.prefix { $0 != "?" })
    while base.hasSuffix("/") { base.removeLast() }
    let bases = base.isEmpty ? [""] : [base, ""]
    return A2ACard.paths.dropLast().flatMap { path in bases.map { address.at($0 + path) } }
  }

  /// The first way to the agent that its card names and this daemon goes: JSON-RPC or HTTP+JSON, version 1.0 or 0.3.
  static func choose(_ card: JSONValue, from place: WebAddress) throws(A2AFault) -> A2ARemote {
    var ways: [(binding: String, url: String, version: String)] = []
    if case .array(let interfaces)? = card["supportedInterfaces"] {
      ways = interfaces.map {
        (
          $0["protocolBinding"]?.text ?? "", $0["url"]?.text ?? "",
          $0["protocolVersion"]?.text ?? ""
        )
      }
      // The order is the agent's wish; only a newer version goes before it.
      ways =
        ways.filter { $0.version.hasPrefix("1.") } + ways.filter { $0.version.hasPrefix("0.3") }
    } else if let url = card["url"]?.text {
      ways = [(card["preferredTransport"]?.text ?? "JSONRPC", url, "0.3")]
      if case .array(let others)? = card["additionalInterfaces"] {
        ways += others.map { ($0["transport"]?.text ?? "", $0["url"]?.text ?? "", "0.3") }
      }
    }
    for way in ways where ["JSONRPC", "HTTP+JSON"].contains(way.binding) {
      // A card may not lead a task to another host, unless that one has a certificate for its name.
      guard let address = WebAddress(way.url), address.isSecure || address.host == place.host
      else { continue }
      let isRest = way.binding == "HTTP+JSON"
      let isCurrent = way.version.hasPrefix("1.")
      // AgentAnycast's bridge names its address, and nothing of A2A's versions.
      let isAnycast = card["protocolVersion"] == nil && card["supportedInterfaces"] == nil
      return A2ARemote(
        address: address, isRest: isRest,
        form: isCurrent ? .current : isRest ? .earlierProto : isAnycast ? .anycast : .earlier)
    }
    throw A2AFault(
      .unsupported,
      "the agent's card names no way by JSON-RPC or HTTP+JSON, in A2A 1.0 or 0.3, on its host")
  }

  // MARK: requests

  func send(_ message: AnycastMessage) -> WebRequest {
    let subject = A2ASubject(taskID: taskID, contextID: contextID)
    var fields = ["message": form.json(message, of: subject)]
    // News are asked for: a call that waits for hours would be lost with its connection.
    if form == .current { fields["configuration"] = .object(["returnImmediately": .bool(true)]) }
    if form == .earlier || form == .earlierProto {
      fields["configuration"] = .object(["blocking": .bool(false)])
    }
    return request(.send, "POST", "/message:send", .object(fields))
  }

  func ask() -> WebRequest {
    request(
      .getTask, "GET", "/tasks/\(Text.urlComponent(taskID))", .object(["id": .string(taskID)]))
  }

  func cancel() -> WebRequest {
    request(
      .cancelTask, "POST", "/tasks/\(Text.urlComponent(taskID)):cancel",
      .object(["id": .string(taskID)]))
  }

  private func request(
    _ operation: A2AOperation, _ verb: String, _ path: String, _ parameters: JSONValue
  ) -> WebRequest {
    var headers = [("content-type", "application/json"), ("accept", "application/json")]
    if form != .anycast { headers.append(("a2a-version", form == .current ? "1.0" : "0.3")) }
    var request = WebRequest(
      verb, address, headers: headers, timeout: .seconds(Limits.a2aCallSeconds),
      answerBytes: Limits.webAnswerBytes)
    guard isRest else {
      request.method = "POST"
      request.body =
        JSONValue.object([
          "jsonrpc": .string("2.0"), "id": .string("1"), "method": .string(method(operation)),
          "params": parameters,
        ]).bytes
      return request
    }
    var base = address.target
    while base.hasSuffix("/") { base.removeLast() }
    request.address = address.at(base + (form == .current ? "" : "/v1") + path)
    if verb == "POST" { request.body = parameters.bytes }
    return request
  }

  private func method(_ operation: A2AOperation) -> String {
    if form == .current { return operation.rawValue }
    if form == .anycast, operation == .send { return "tasks/send" }
    return A2AOperation.earlier.first { $0.value == operation }?.key ?? operation.rawValue
  }

  // MARK: answers

  enum News {
    case task(AnycastTask)
    /// The agent has answered with words alone: there is no task.
    case message(AnycastMessage)
  }

  /// Reads an answer. Throws the server's own refusal, or a fault for bytes that are no answer.
  func read(_ answer: WebAnswer) throws(A2AFault) -> News {
    let json = JSONValue.read(answer.body)
    if let error = json?["error"] {
      let kind = A2AFault.Kind.allCases.first { kind in
        .number(Double(A2AFault(kind, "").names.code)) == error["code"]
      }
      let text = error["message"]?.text ?? "no reason given"
      throw A2AFault(kind ?? .failure, "the agent's server refuses: \(text.prefix(300))")
    }
    guard (200..<300).contains(answer.status), let json else {
      let text = json?["message"]?.text ?? ""
      throw A2AFault(
        .agentAnswer, "the agent's server answers \(answer.status) \(text.prefix(300))")
    }
    let result = isRest ? json : json["result"] ?? .null
    if let task = form.task(result["task"] ?? result) { return .task(task) }
    if let message = try? form.message(result["message"] ?? result) { return .message(message) }
    throw A2AFault(.agentAnswer, "the agent's server answers with neither a task nor a message")
  }

  // MARK: keeping

  /// As it stands on the disk.
  var row: [UInt8] {
    JSONValue.object([
      "address": .string(address.description), "isRest": .bool(isRest),
      "form": .string(form.rawValue), "taskID": .string(taskID), "contextID": .string(contextID),
    ]).bytes
  }

  init?(row: [UInt8]) {
    guard let json = JSONValue.read(row), let address = WebAddress(json["address"]?.text ?? ""),
      let form = A2AForm(rawValue: json["form"]?.text ?? "")
    else { return nil }
    self.init(address: address, isRest: json["isRest"]?.truth ?? false, form: form)
    taskID = json["taskID"]?.text ?? ""
    contextID = json["contextID"]?.text ?? ""
  }

  init(address: WebAddress, isRest: Bool = false, form: A2AForm = .current) {
    self.address = address
    self.isRest = isRest
    self.form = form
  }
}
