import Base
import Json
import Token

extension ApiAnswer {
  /// Answers of `/v1/agents`.
  init(ofAgents reply: TokenReply, wall: Instant) {
    status = 200
    switch reply {
    case .agent(let agent, let created):
      status = created ? 201 : 200
      body = Self.agent(agent)
    case .agents(let agents, let total):
      body = .object([
        ("agents", .array(agents.map(Self.agent))), ("total", .integer(Int64(total))),
      ])
    case .keyPackagesAdded(let stored, let refused, let stock):
      self = ApiAnswer(stored: stored, refused, stock)
    case .keyPackage(let package):
      body = .object(
        [
          ("did", .string(package.did)), ("tenant", .string(package.org)),
          ("key_package", .string(StandardBase64.encode(package.message))),
          ("cipher_suite", .integer(Int64(package.suite))),
          ("last_resort", .bool(package.isLastResort)), ("expires_at", time(package.expires)),
        ] + (package.stock.map { [("key_packages", Self.stock($0))] } ?? []))
    case .keyPackages(let stock): body = Self.stock(stock)
    default: self = ApiAnswer(Fault(.internal, "an answer that has no HTTP form"), wall: wall)
    }
  }

  /// An upload of which nothing was stored is an error, too, and says so in the members of one.
  private init(stored: Int, _ refused: [KeyPackageRefusal], _ stock: KeyPackageStock) {
    var members: [JsonMember] = [
      ("stored", .integer(Int64(stored))),
      (
        "refused",
        .array(
          refused.map { one in
            .object([
              ("index", one.index.map { .integer(Int64($0)) } ?? .null),
              ("error", .string("\(one.fault)")), ("code", .string(one.fault.code.rawValue)),
            ])
          })
      ), ("key_packages", Self.stock(stock)),
    ]
    status = 201
    if stored == 0, let first = refused.first {
      // Packages that are here already are no fault: an agent repeats an upload.
      let worst = refused.first { $0.fault.code != .conflict } ?? first
      let place = worst.index.map { "key_packages[\($0)]" } ?? "last_resort"
      status = worst.fault.code.http
      members =
        [
          ("error", .string("nothing was stored; \(place): \(worst.fault)")),
          ("code", .string(worst.fault.code.rawValue)),
        ] + members
    }
    body = .object(members)
  }

  private static func agent(_ agent: AgentView) -> JsonValue {
    let details = agent.details
    return .object(
      [
        ("id", .string(agent.id)), ("did", .string(agent.did)), ("tenant", .string(agent.org)),
        ("display_name", .string(details.name)),
        ("capabilities", .array(details.capabilities.map { .string($0) })),
        ("endpoint", details.endpoint.isEmpty ? .null : .string(details.endpoint)),
        ("metadata", JsonValue(parsing: Array(details.metadata.utf8)) ?? .object([])),
        ("public", .bool(details.isPublic)),
        ("status", .string(agent.isActive ? "active" : "deactivated")),
        ("created_at", time(agent.created)), ("updated_at", time(agent.updated)),
      ] + (agent.stock.map { [("key_packages", stock($0))] } ?? []))
  }

  private static func stock(_ stock: KeyPackageStock) -> JsonValue {
    .object([
      ("available", .integer(Int64(stock.available))),
      ("low_water", .integer(Int64(Limits.keyPackagesLow))),
      ("last_resort", .bool(stock.hasLastResort)),
    ])
  }
}
