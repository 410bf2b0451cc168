internal import Base
internal import Json

/// A tool of somebody else's MCP server.
struct ForeignTool: Equatable, Sendable {
  var name: String
  var description: String
  /// JSON schema of the arguments.
  var schema: JsonValue
}

/// The client of an MCP server, line by line: it begins the conversation, reads the server's tools, and calls them. A value
/// without input or output, clock or randomness.
struct McpClient: Sendable {
  enum Step: Equatable, Sendable {
    case send(JsonValue)
    /// The tools are known, at first or anew.
    case tools([ForeignTool])
    /// The result of the call with this number, as the server gave it, or why there is none.
    case result(Int64, Answer)
    /// The server cannot be spoken to.
    case broken(String)
    /// The server has written something that is no message.
    case unreadable
  }

  enum Answer: Equatable, Sendable {
    case result(JsonValue)
    /// The server is not done: it is to be called again with this `requestState`.
    case again(String)
    case failure(String)
  }

  /// The requests that wait for an answer.
  private enum Question { case greeting, description, tools, call }

  private(set) var name = ""
  private(set) var version = ""
  private(set) var instructions = ""
  private var questions: [Int64: Question] = [:]
  private var lastNumber: Int64 = 0
  /// The server has no handshake: each request tells its revision.
  private var isModern = false
  private var found: [ForeignTool] = []
  /// The tools are asked for, or will be once the greeting is over; they have changed since.
  private var isListing = true
  private var isStale = false

  private static let about = JsonValue.object([
    ("name", .string("agentanycastd")), ("version", .string(PosthouseVersion.text)),
  ])

  // MARK: asking

  /// The first message. Servers without a handshake refuse it, and are asked in their way then.
  mutating func begin() -> JsonValue {
    ask(
      .greeting, "initialize",
      [
        ("protocolVersion", .string("2025-11-25")), ("capabilities", .object([])),
        ("clientInfo", Self.about),
      ])
  }

  /// A call of a tool, and its number. `state`: from the answer to the same call before.
  mutating func call(
    _ tool: String, _ arguments: JsonValue, state: String? = nil
  ) -> (number: Int64, message: JsonValue) {
    var parameters: [JsonMember] = [("name", .string(tool)), ("arguments", arguments)]
    if let state { parameters.append(("requestState", .string(state))) }
    let message = ask(.call, "tools/call", parameters)
    return (lastNumber, message)
  }

  /// Forgets a call that has taken too long. The server is told to stop.
  mutating func cancel(_ number: Int64) -> JsonValue {
    questions[number] = nil
    return Self.notification("notifications/cancelled", [("requestId", .integer(number))])
  }

  private mutating func ask(
    _ question: Question, _ method: String, _ given: [(name: String, value: JsonValue)]
  ) -> JsonValue {
    lastNumber += 1
    questions[lastNumber] = question
    var parameters = given
    if isModern {
      parameters.append(
        (
          "_meta",
          .object([
            ("io.modelcontextprotocol/protocolVersion", .string("2026-07-28")),
            ("io.modelcontextprotocol/clientCapabilities", .object([])),
            ("io.modelcontextprotocol/clientInfo", Self.about),
          ])
        ))
    }
    return .object([
      ("jsonrpc", .string("2.0")), ("id", .integer(lastNumber)), ("method", .string(method)),
      ("params", .object(parameters)),
    ])
  }

  private static func notification(
    _ method: String, _ parameters: [(name: String, value: JsonValue)] = []
  ) -> JsonValue {
    let rest = parameters.isEmpty ? [] : [(name: "params", value: JsonValue.object(parameters))]
    return .object([("jsonrpc", .string("2.0")), ("method", .string(method))] + rest)
  }

  // MARK: reading

  /// Takes a line of the server.
  mutating func receive(_ line: [UInt8]) -> [Step] {
    if line.allSatisfy({ $0 <= 0x20 }) { return [] }
    guard let message = JsonValue(parsing: line, within: .exact), case .object = message else {
      // Programs greet their users there, too, against the rules.
      return [.unreadable] + refuse(line)
    }
    if let method = message["method"]?.text {
      guard let id = message["id"] else {
        guard method == "notifications/tools/list_changed" else { return [] }
        isStale = isListing
        return isListing ? [] : [.send(askForTools())]
      }
      return [.send(Self.answer(to: id, method))]
    }
    guard let number = message["id"]?.whole,
      let question = questions.removeValue(forKey: number)
    else { return [] }
    let problem = message.given("error").map { $0["message"]?.text ?? "an error without a reason" }
    let result = message["result"] ?? .null
    switch question {
    case .call:
      return [.result(number, problem.map { .failure($0) } ?? Self.outcome(of: result))]
    case .greeting where problem != nil:
      isModern = true
      return [.send(ask(.description, "server/discover", []))]
    case _ where problem != nil: return [.broken(problem ?? "")]
    case .greeting:
      read(result["serverInfo"], result)
      return [.send(Self.notification("notifications/initialized")), .send(askForTools())]
    case .description:
      read(result["_meta"]?["io.modelcontextprotocol/serverInfo"], result)
      return [.send(askForTools())]
    case .tools: return add(result)
    }
  }

  /// Only a result of the type `complete` ends a call well; revisions before 2026-07-28 name no type.
  private static func outcome(of result: JsonValue) -> Answer {
    guard case .object = result else { return .failure("the MCP server's answer has no result") }
    switch result.given("resultType") ?? .string("complete") {
    case .string("complete"): return .result(result)
    case .string("input_required"):
      let requests = result["inputRequests"]?.fields ?? [:]
      if requests.isEmpty, let state = result["requestState"]?.text { return .again(state) }
      let asked = requests.values.compactMap { ($0["params"]?["message"] ?? $0["method"])?.text }
      return .failure(
        "the tool answers input_required, and a task cannot supply that input: "
          + asked.sorted().joined(separator: "; ").prefix(1_000))
    case let other:
      return .failure("the tool's answer has the unknown resultType \(other.line.prefix(100))")
    }
  }

  /// Ends the question that a line answers which is no JSON by the rules, such as Python's NaN or half a character.
  private mutating func refuse(_ line: [UInt8]) -> [Step] {
    guard let number = McpAnswerNumber.find(in: line),
      let question = questions.removeValue(forKey: number)
    else { return [] }
    let why = "the MCP server's answer is no JSON that can be read"
    return [question == .call ? .result(number, .failure(why)) : .broken(why)]
  }

  private mutating func read(_ about: JsonValue?, _ result: JsonValue) {
    name = (about?["title"] ?? about?["name"])?.text ?? ""
    version = about?["version"]?.text ?? ""
    instructions = result["instructions"]?.text ?? ""
  }

  private mutating func askForTools() -> JsonValue {
    found = []
    isListing = true
    isStale = false
    return ask(.tools, "tools/list", [])
  }

  /// Takes a page of the list.
  private mutating func add(_ page: JsonValue) -> [Step] {
    for item in page["tools"]?.items ?? [] where found.count < Limits.proxyTools {
      guard let name = item["name"]?.text, !name.isEmpty else { continue }
      found.append(
        ForeignTool(
          name: name, description: item["description"]?.text ?? "",
          schema: item["inputSchema"] ?? .object([])))
    }
    if let cursor = page["nextCursor"]?.text, found.count < Limits.proxyTools {
      return [.send(ask(.tools, "tools/list", [("cursor", .string(cursor))]))]
    }
    isListing = false
    return [.tools(found)] + (isStale ? [.send(askForTools())] : [])
  }

  /// The answer to a request of the server. It may ask whether this side lives, and nothing else.
  private static func answer(to id: JsonValue, _ method: String) -> JsonValue {
    let answer: (name: String, value: JsonValue) =
      method == "ping"
      ? ("result", .object([]))
      : ("error", .object([("code", .integer(-32_601)), ("message", .string("no such method"))]))
    return .object([("jsonrpc", .string("2.0")), ("id", id), answer])
  }
}

extension ForeignTool {
  /// The arguments that a task's message stands for: its data, JSON in its text, or plain text for a tool that takes one string.
  func arguments(_ data: JsonValue?, _ text: String) -> JsonValue? {
    if let data { return data.fields == nil ? nil : data }
    if let value = JsonValue(parsing: Array(text.utf8), within: .exact), case .object = value {
      return value
    }
    guard case .object(let properties)? = schema["properties"] else {
      return text.isEmpty ? .object([]) : nil
    }
    let required = schema["required"]?.items.compactMap(\.text) ?? []
    let names = required.isEmpty ? properties.map(\.name) : required
    if names.isEmpty || (required.isEmpty && text.isEmpty) { return .object([]) }
    let isString = schema["properties"]?[names[0]]?["type"]?.text == "string"
    return names.count == 1 && isString ? .object([(names[0], .string(text))]) : nil
  }
}
