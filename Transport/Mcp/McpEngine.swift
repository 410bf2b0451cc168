internal import Base
public import Json

/// An MCP server that offers tools: a message in, a decision out. A value without input or output, clock or randomness.
///
/// It speaks the revisions that begin with a handshake, 2024-11-05 to 2025-11-25, and 2026-07-28, in which every request tells
/// its revision and nothing is remembered. A client chooses with each message. Batches, which only 2025-03-26 has, are
/// not supported. The engine validates a tool's arguments before it asks for the call.
///
/// There are no sessions. MCP makes them optional, and its published clients fail when a restarted server does not know their
/// session. Without sessions, a client survives a restart, and each request may reach a different loop or node.
public struct McpEngine: Sendable {
  public let name: String
  public let version: String
  /// Tells a model how the tools belong together; may be empty.
  public let instructions: String
  public let tools: [McpTool]

  public init(name: String, version: String, instructions: String = "", tools: [McpTool]) {
    self.name = name
    self.version = version
    self.instructions = instructions
    self.tools = tools
  }

  /// Decides about a message that came over a pipe. Over HTTP: `receive(_:)` of a request.
  public func receive(_ message: [UInt8]) -> McpStep {
    switch McpMessage.read(message) {
    case .failure(let refusal): .answer(refusal.answer(to: .null))
    case .success(.notification(let method, let parameters)):
      method == "notifications/cancelled"
        ? parameters?["requestId"].map { .cancel($0) } ?? .nothing : .nothing
    case .success(.response): .nothing
    case .success(.request(let request)):
      if let refusal = request.isModern ? request.modernProblem : nil {
        .answer(refusal.answer(to: request.id))
      } else {
        serve(request)
      }
    }
  }

  /// Writes the result of a call as the client's revision has it.
  public func answer(_ call: McpCall, _ result: McpResult) -> JsonValue {
    let (text, failed) =
      switch result {
      case .text(let text): (text, false)
      case .failure(let why): (why, true)
      }
    let part = JsonValue.object([("type", .string("text")), ("text", .string(text))])
    return finish(call.request, [("content", .array([part])), ("isError", .bool(failed))])
  }

  /// The answer with this result. Where nothing is remembered, each one tells whose it is.
  private func finish(
    _ request: McpRequest, _ result: [(name: String, value: JsonValue)]
  ) -> JsonValue {
    var members = result
    if request.isModern {
      members += [
        ("resultType", .string("complete")),
        ("_meta", .object([(McpRevision.key("serverInfo"), about)])),
      ]
    }
    return .object([
      ("jsonrpc", .string("2.0")), ("id", request.id), ("result", .object(members)),
    ])
  }

  // MARK: requests

  /// Serves a request whose form is right.
  func serve(_ request: McpRequest) -> McpStep {
    switch (request.method, request.isModern) {
    case ("initialize", false): .answer(welcome(request))
    case ("ping", false): .answer(finish(request, []))
    case ("server/discover", true): .answer(describe(request))
    case ("tools/list", _): .answer(list(request))
    case ("tools/call", _): call(request)
    default:
      .answer(McpRefusal(.noMethod, "no such method: \(request.method)").answer(to: request.id))
    }
  }

  private var about: JsonValue {
    .object([("name", .string(name)), ("version", .string(version))])
  }

  private static let capabilities = JsonValue.object([("tools", .object([]))])

  private func welcome(_ request: McpRequest) -> JsonValue {
    let wanted = request.parameters?["protocolVersion"]?.text ?? ""
    let revision = McpRevision.greeting.contains(wanted) ? wanted : McpRevision.greeting[0]
    return finish(
      request,
      [
        ("protocolVersion", .string(revision)), ("capabilities", Self.capabilities),
        ("serverInfo", about),
      ] + guidance)
  }

  private func describe(_ request: McpRequest) -> JsonValue {
    finish(
      request,
      [
        ("supportedVersions", McpRevision.supported),
        ("capabilities", Self.capabilities),
      ] + guidance + Self.freshness)
  }

  private var guidance: [(name: String, value: JsonValue)] {
    instructions.isEmpty ? [] : [("instructions", .string(instructions))]
  }

  /// Tools change with the program only; a client may have been told of another one by a proxy.
  private static let freshness: [(name: String, value: JsonValue)] = [
    ("ttlMs", .integer(60_000)), ("cacheScope", .string("private")),
  ]

  private func list(_ request: McpRequest) -> JsonValue {
    let all = tools.map { tool in
      JsonValue.object([
        ("name", .string(tool.name)), ("description", .string(tool.description)),
        ("inputSchema", tool.schema),
      ])
    }
    return finish(
      request, [("tools", .array(all))] + (request.isModern ? Self.freshness : []))
  }

  private func call(_ request: McpRequest) -> McpStep {
    guard let name = request.parameters?["name"]?.text else {
      return .answer(
        McpRefusal(.badParameters, "params.name is the tool's name").answer(to: request.id))
    }
    guard let tool = tools.first(where: { $0.name == name }) else {
      return .answer(McpRefusal(.badParameters, "no such tool: \(name)").answer(to: request.id))
    }
    switch tool.check(request.parameters?["arguments"]) {
    case .success(let arguments):
      return .call(McpCall(request: request, tool: name, arguments: arguments))
    case .failure(let misuse):
      // A model reads the result of a tool, and can mend the call; errors of the protocol stay with its program.
      let call = McpCall(request: request, tool: name, arguments: McpArguments(.null))
      return .answer(answer(call, .failure(misuse.why)))
    }
  }
}

/// The decision about a message.
public enum McpStep: Sendable {
  /// Send this.
  case answer(JsonValue)
  /// Call the tool, then send what `McpEngine.answer` makes of its result.
  case call(McpCall)
  /// The client does not want the answer to the request with this id any more.
  case cancel(JsonValue)
  case nothing
}

/// A call of a tool that waits for its result.
public struct McpCall: Sendable {
  let request: McpRequest
  public let tool: String
  public let arguments: McpArguments
  public var id: JsonValue { request.id }
}
