internal import AgentKit
internal import Http
internal import TaskMessages

/// The agent's card for callers, in the forms of A2A 1.0, 0.3 and AgentAnycast at once: each reader takes its own fields.
struct A2ACard {
  static let paths = [
    "/.well-known/agent-card.json", "/.well-known/agent.json", "/.well-known/a2a-agent-card",
  ]

  var card: AnycastAgentCard
  /// Where callers reach the agent: `http://HOST:PORT`, with a path perhaps, without `/` at the end.
  var place: String
  var hasHooks: Bool

  /// The bindings by their names, and where each is, the preferred one first.
  private var bindings: [(name: String, url: String)] {
    let address = WebAddress(place)
    // gRPC's clients take host and port.
    let host = address.map { $0.host.contains(":") ? "[\($0.host)]" : $0.host } ?? place
    return [
      ("JSONRPC", place + "/"), ("HTTP+JSON", place), ("GRPC", "\(host):\(address?.port ?? 80)"),
    ]
  }

  var json: JSONValue {
    let skills = card.skills.map { skill -> JSONValue in
      let text = JSONValue.string(skill.description.isEmpty ? skill.id : skill.description)
      return .object([
        "id": .string(skill.id), "name": .string(skill.id), "description": text,
        "tags": .array([.string(skill.id)]),
      ])
    }
    let modes = JSONValue.array([.string("text/plain"), .string("application/json")])
    var interfaces: [JSONValue] = []
    for version in ["1.0", "0.3"] {
      for (name, url) in bindings {
        interfaces.append(
          .object([
            "url": .string(url), "protocolBinding": .string(name),
            "protocolVersion": .string(version),
          ]))
      }
    }
    return .object([
      "name": .string(card.name),
      "description": .string(card.description.isEmpty ? card.name : card.description),
      "version": .string(card.version.isEmpty ? "1.0.0" : card.version),
      "capabilities": .object([
        "streaming": .bool(true), "pushNotifications": .bool(hasHooks),
        "extendedAgentCard": .bool(false), "stateTransitionHistory": .bool(false),
      ]),
      "defaultInputModes": modes, "defaultOutputModes": modes, "skills": .array(skills),
      "supportedInterfaces": .array(interfaces),
      "url": .string(place + "/"), "preferredTransport": .string("JSONRPC"),
      "protocolVersion": .string("0.3.0"),
      "additionalInterfaces": .array(
        bindings.map { .object(["url": .string($0.url), "transport": .string($0.name)]) }),
      "protocol_version": .string(card.protocolVersion),
    ])
  }
}
