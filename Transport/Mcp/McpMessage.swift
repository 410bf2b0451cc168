internal import Base
internal import Json

/// Revisions of MCP, the newest first.
enum McpRevision {
  /// Revisions that begin with `initialize`.
  static let greeting = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"]
  /// Revisions in which each request stands alone.
  static let modern = ["2026-07-28"]
  /// All revisions, as `server/discover` and the error for an unknown revision list them.
  static var supported: JsonValue { .array((modern + greeting).map { .string($0) }) }

  /// The name of a member of `_meta` that MCP reserves.
  static func key(_ name: String) -> String { "io.modelcontextprotocol/" + name }
}

/// A request of a client, as JSON-RPC 2.0 has it.
struct McpRequest: Sendable {
  /// A string or an integer.
  var id: JsonValue
  var method: String
  var parameters: JsonValue?

  /// True when the request tells its revision, as those since 2026-07-28 do.
  var isModern: Bool { meta?[McpRevision.key("protocolVersion")] != nil }

  var meta: JsonValue? { parameters?["_meta"] }

  /// The revision that the request tells.
  var revision: String? { meta?[McpRevision.key("protocolVersion")]?.text }

  /// Why a request that stands alone cannot be served; nil: it can.
  var modernProblem: McpRefusal? {
    guard let revision else {
      return McpRefusal(
        .badParameters, "params._meta has no \(McpRevision.key("protocolVersion"))")
    }
    guard McpRevision.modern.contains(revision) else { return .revision(revision) }
    guard case .object? = meta?[McpRevision.key("clientCapabilities")] else {
      return McpRefusal(
        .badParameters, "params._meta has no \(McpRevision.key("clientCapabilities"))")
    }
    return nil
  }
}

/// An error of the protocol.
struct McpRefusal: Error {
  enum Code: Int64 {
    case noJson = -32_700
    case noRequest = -32_600
    case noMethod = -32_601
    case badParameters = -32_602
    case headersDiffer = -32_020
    case noRevision = -32_022
  }

  var code: Code
  var why: String
  var data: JsonValue?

  init(_ code: Code, _ why: String, data: JsonValue? = nil) {
    self.code = code
    self.why = why
    self.data = data
  }

  static func revision(_ wanted: String) -> McpRefusal {
    McpRefusal(
      .noRevision, "MCP \(wanted) is not spoken here",
      data: .object([("supported", McpRevision.supported), ("requested", .string(wanted))]))
  }

  func answer(to id: JsonValue) -> JsonValue {
    var error: [(name: String, value: JsonValue)] = [
      ("code", .integer(code.rawValue)), ("message", .string(why)),
    ]
    if let data { error.append(("data", data)) }
    return .object([("jsonrpc", .string("2.0")), ("id", id), ("error", .object(error))])
  }
}

/// Everything that a client may send.
enum McpMessage {
  case request(McpRequest)
  case notification(method: String, parameters: JsonValue?)
  /// The answer to a request of the server, which asks nothing.
  case response

  static func read(_ bytes: [UInt8]) -> Result<McpMessage, McpRefusal> {
    let json: JsonValue
    do throws(JsonSyntaxError) {
      json = try JsonReader.read(bytes)
    } catch {
      return .failure(McpRefusal(.noJson, "no JSON: \(error)"))
    }
    guard case .object = json else {
      return .failure(McpRefusal(.noRequest, "a message is one object; batches are not taken"))
    }
    guard json["jsonrpc"]?.text == "2.0" else {
      return .failure(McpRefusal(.noRequest, "jsonrpc is not \"2.0\""))
    }
    guard let method = json["method"]?.text else {
      let isResponse = json["result"] != nil || json["error"] != nil
      return isResponse ? .success(.response) : .failure(McpRefusal(.noRequest, "no method"))
    }
    switch json["id"] {
    case nil: return .success(.notification(method: method, parameters: json["params"]))
    case .string?, .integer?:
      return .success(
        .request(McpRequest(id: json["id"]!, method: method, parameters: json["params"])))
    default: return .failure(McpRefusal(.noRequest, "id is a string or an integer"))
    }
  }
}
