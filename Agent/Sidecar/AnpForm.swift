internal import Json
internal import TaskMessages

/// The agent's documents as ANP has them. Clients of today read plain JSON (`type`), the specification's older text has JSON-LD
/// (`@type`): the members of both stand side by side, as each reader passes over what it does not know.
struct AnpForm {
  let card: AnycastAgentCard
  /// `http://HOST:PORT/agent`
  let base: String

  private var summary: JsonValue {
    .string(card.description.isEmpty ? card.name : card.description)
  }

  private var version: JsonValue { .string(card.version.isEmpty ? "1.0.0" : card.version) }

  private static let scheme = JsonValue.object([
    ("scheme", .string("didwba")), ("in", .string("header")), ("name", .string("Authorization")),
  ])

  /// `ad.json`
  var description: JsonValue {
    let part = card.p2pExtension
    let did = JsonValue.string((part?.didWeb.isEmpty == false ? part?.didWeb : part?.didKey) ?? "")
    let url = JsonValue.string(base + "/ad.json")
    return .object([
      (
        "@context",
        .object([
          ("@vocab", .string("https://schema.org/")), ("did", .string("https://w3id.org/did#")),
          ("ad", .string("https://agent-network-protocol.com/ad#")),
          ("anp", .string("https://agentnetworkprotocol.com/ns/")),
        ])
      ),
      ("@type", .string("ad:AgentDescription")), ("@id", url),
      ("protocolType", .string("ANP")), ("protocolVersion", .string("1.0.0")),
      ("type", .string("AgentDescription")), ("url", url), ("identifier", did), ("did", did),
      ("name", .string(card.name)), ("description", summary), ("version", version),
      ("security", .object([("didwba", Self.scheme)])),
      ("securityDefinitions", .object([("didwba_sc", Self.scheme)])),
      (
        "interfaces",
        .array([
          .object([
            ("@type", .string("anp:OpenRPCInterface")), ("type", .string("StructuredInterface")),
            ("protocol", .string("openrpc")), ("url", .string(base + "/interface.json")),
            ("description", summary),
          ])
        ])
      ),
    ])
  }

  /// `interface.json`: a method for each skill, with one parameter.
  var interface: JsonValue {
    let methods = card.skills.map { skill in
      JsonValue.object([
        ("name", .string(skill.id)),
        ("description", .string(skill.description.isEmpty ? skill.id : skill.description)),
        (
          "params",
          .array([
            .object([
              ("name", .string("input")), ("schema", Self.schema(skill.inputSchema)),
              ("required", .bool(true)),
            ])
          ])
        ),
        (
          "result",
          .object([("name", .string("result")), ("schema", Self.schema(skill.outputSchema))])
        ),
      ])
    }
    return .object([
      ("openrpc", .string("1.3.2")),
      ("info", .object([("title", .string(card.name)), ("version", version)])),
      (
        "servers", .array([.object([("name", .string("agent")), ("url", .string(base + "/rpc"))])])
      ),
      ("methods", .array(methods)),
    ])
  }

  /// An agent that names no schema takes and gives text.
  private static func schema(_ text: String) -> JsonValue {
    if let schema = JsonValue(parsing: Array(text.utf8)), case .object = schema { return schema }
    return .object([("type", .string("string"))])
  }

  /// The words of a task: `input`, or all parameters of a caller that has read no interface.
  static func text(of parameters: JsonValue?) -> String {
    let input: JsonValue
    switch parameters {
    case .object(let members)? where members.count == 1 && members[0].name == "input":
      input = members[0].value
    case .array(let items)? where items.count == 1: input = items[0]
    case .some(let other): input = other
    case nil: return ""
    }
    return input.text ?? String(decoding: input.bytes, as: UTF8.self)
  }

  /// The parts of the result: one alone stands for itself. Text of a skill that has a schema is JSON.
  static func result(of task: AnycastTask, _ skill: AnycastSkill) -> JsonValue {
    let parts = task.artifacts.flatMap(\.parts).map { part -> JsonValue in
      guard let text = part.text, !skill.outputSchema.isEmpty else { return part.json }
      return JsonValue(parsing: Array(text.utf8), within: .exact) ?? .string(text)
    }
    return parts.count == 1 ? parts[0] : .array(parts)
  }
}
