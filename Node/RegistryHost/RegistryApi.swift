import Accounts
import Gossip
package import Http
import Json
import Mcp
import NodeCore
import Registry

/// AgentAnycast's REST interface of a relay (setting `registry.api`), which its tools read: agents in the order of their
/// peer_ids, their skills, and how the relay is. It changes nothing, and lives on the registry's loop.
///
/// The routes are `/api/v1/agents`, `/api/v1/agents/PEER_ID`, `/api/v1/skills`, `/api/v1/stats`, `/health`, `/metrics` and
/// `/mcp`. They have no TLS, and show no callable skills, which require a tenant's token at the HTTP or edge listener. A page
/// has 100 agents by default, and at most 1,000. `/health` answers 200, or 503 during shutdown, and says `degraded` if another
/// relay does not answer or the node is not ready.
///
/// Both lists accept `limit` and `offset`, and the agents also `skill`. They answer with `total`, `count`, and `agents` or
/// `skills`. An agent that is registered at another relay has that relay's id in `origin`.
package final class RegistryApi: HttpHandler {
  private let answerMetrics: @Sendable (HttpRequest, HttpResponder) -> Void
  private let host: RegistryHost
  private let tools: McpHttp

  package init(
    _ host: RegistryHost, answerMetrics: @escaping @Sendable (HttpRequest, HttpResponder) -> Void
  ) {
    self.host = host
    tools = RegistryTools(host: host).serve()
    self.answerMetrics = answerMetrics
  }

  package func receive(_ request: HttpRequest, _ responder: HttpResponder) {
    do throws(Fault) {
      if host.isSealed { throw Fault(.draining) }
      let path = try Self.parts(request.path)
      if path == ["mcp"] { return tools.receive(request, responder) }
      if path.count > 2, path[0] == "api", path[1] == "v1", Self.unenforced.contains(path[2]) {
        throw Fault(
          .unimplemented,
          "\(path[2]) decide nothing here: who may register is up to registry.proof, and who may use a channel to its "
            + "tenant's keys and grants")
      }
      if let refusal = Self.refusal(ofMethod: request.method) { return responder.respond(refusal) }
      if path == ["metrics"] {
        guard Self.isTrusted(request) else {
          throw Fault(.forbidden, "without a credential, ask by a numeric address or as localhost")
        }
        return answerMetrics(request, responder)
      }
      responder.respond(Self.response(try answer(path, request)))
    } catch {
      responder.respond(Self.refusal(error))
    }
  }

  static func response(_ body: JsonValue) -> HttpResponse {
    HttpResponse(
      status: 200, headers: [("content-type", "application/json"), ("cache-control", "no-store")],
      body: body.bytes)
  }

  static func refusal(_ fault: Fault) -> HttpResponse {
    var refusal = HttpResponse.refusal(fault.code.http, code: fault.code.rawValue, "\(fault)")
    refusal.headers += fault.reason?.fields ?? []
    if fault.code.http == 401 {
      refusal.headers.append(("www-authenticate", "Bearer realm=\"posthouse\""))
    }
    return refusal
  }

  /// Returns nil for a method that only reads.
  static func refusal(ofMethod method: String) -> HttpResponse? {
    if method == "GET" || method == "HEAD" { return nil }
    var refusal = HttpResponse.refusal(
      405, code: "bad_request", "only GET and HEAD are served here")
    refusal.headers.append(("allow", "GET, HEAD"))
    return refusal
  }

  static func noAgent(_ peerID: String) -> Fault {
    Fault(.notFound, "no agent \(peerID.prefix(128))")
  }

  /// Rooms of AgentAnycast's relays whose rules nothing there carries out.
  private static let unenforced = ["policies", "namespaces", "circuit-breakers"]

  static func parts(_ path: String) throws(Fault) -> [String] {
    var parts: [String] = []
    for part in path.split(separator: "/") {
      guard let text = Text.percentDecode(part) else {
        throw Fault(.badRequest, "the path is not percent-encoded UTF-8")
      }
      parts.append(text)
    }
    return parts
  }

  private func answer(_ path: [String], _ request: HttpRequest) throws(Fault) -> JsonValue {
    switch (path.count, path.dropFirst(2).first) {
    case (1, _) where path == ["health"]: return health(request)
    case (3, "agents") where path.starts(with: ["api", "v1"]):
      return Self.agents(host.listAgents(try PageQuery(request, standard: Limits.discoverDefault)))
    case (4, "agents") where path.starts(with: ["api", "v1"]):
      guard let agent = host.showAgent(path[3]) else { throw Self.noAgent(path[3]) }
      return agent
    case (3, "skills") where path.starts(with: ["api", "v1"]):
      let query = try PageQuery(request, standard: Limits.discoverMost)
      return Self.skills(host.listSkills(from: query.offset, limit: query.limit, describing: false))
    case (3, "stats") where path.starts(with: ["api", "v1"]):
      return .object([("registry", registryFigures)] + federationFigures(details: false))
    default:
      throw Fault(
        .notFound,
        "\(ReleasedTexts.noSuchPath); there are /health, /metrics, /mcp and, in /api/v1/, agents, skills and stats",
        reason: .noSuchPath
      )
    }
  }

  // MARK: lists

  static func agents(_ page: ListPage<JsonValue>) -> JsonValue {
    list("agents", page.rows, total: page.total)
  }

  static func skills(_ page: ListPage<SkillRow>) -> JsonValue {
    let rows = page.rows.map {
      JsonValue.object([("id", .string($0.id)), ("agent_count", .integer(Int64($0.agents)))])
    }
    return list("skills", rows, total: page.total)
  }

  private static func list(_ name: String, _ rows: [JsonValue], total: Int) -> JsonValue {
    .object([
      ("total", .integer(Int64(total))), ("count", .integer(Int64(rows.count))),
      (name, .array(rows)),
    ])
  }

  static func agent(_ said: Registration, origin: String?, expires: Instant) -> JsonValue {
    var members: [(name: String, value: JsonValue)] = [
      ("peer_id", .string(said.peerID)), ("name", .string(said.name)),
      ("description", .string(said.description)), ("skills", .array(said.skills.map(skill))),
    ]
    if let origin { members.append(("origin", .string(origin))) }
    // Upstream's form has no fraction.
    members.append(("expires_at", .string(Timestamp.text(expires).prefix(19) + "Z")))
    return .object(members)
  }

  private static func skill(_ skill: Skill) -> JsonValue {
    var members: [(name: String, value: JsonValue)] = [
      ("id", .string(skill.id)), ("description", .string(skill.description)),
    ]
    if !skill.tags.isEmpty {
      members.append(("tags", .object(skill.tags.map { ($0.key, .string($0.value)) })))
    }
    return .object(members)
  }

  // MARK: how the relay is

  private func health(_ request: HttpRequest) -> JsonValue {
    let wall = host.loop.now.wall
    let isHealthy =
      host.node.readiness.reasons.isEmpty
      && host.gossip.peers.allSatisfy { $0.isGone || $0.failing == 0 }
    return .object(
      [
        ("status", .string(isHealthy ? "healthy" : "degraded")),
        ("version", .string(PosthouseVersion.text)),
        ("peer_id", .string(host.peerName)),
        ("uptime_seconds", .integer((wall - host.node.startedWall).wholeSeconds)),
        ("registry", registryFigures),
      ] + federationFigures(details: isOperator(request)) + [
        (
          "libp2p",
          .object([
            (
              "connected_peers",
              .integer(Int64(host.peerRelay?.facts.value.connections ?? 0))
            )
          ])
        )
      ])
  }

  private var registryFigures: JsonValue {
    let registry = host.registry
    return .object([
      ("local_count", .integer(Int64(registry.localCount))),
      ("federated_count", .integer(Int64(registry.foreignCount))),
      ("skill_count", .integer(Int64(registry.localSkillCount))),
      ("fed_skill_count", .integer(Int64(registry.foreignSkillCount))),
    ])
  }

  /// Empty for a relay without others. `details`: their names, which are for operators.
  private func federationFigures(details: Bool) -> [(name: String, value: JsonValue)] {
    let peers = host.gossip.peers.filter { !$0.isGone }
    if peers.isEmpty { return [] }
    var members: [(name: String, value: JsonValue)] = [
      ("peers", .integer(Int64(peers.count))),
      ("healthy_peers", .integer(Int64(peers.count { $0.failing == 0 }))),
    ]
    if details {
      let each = peers.map { peer in
        JsonValue.object([
          ("address", .string(peer.name)), ("healthy", .bool(peer.failing == 0)),
          ("consecutive_failures", .integer(Int64(peer.failing))),
        ])
      }
      members.append(("peer_details", .array(each)))
    }
    return [("federation", .object(members))]
  }

  /// A caller without a credential is not told off here, as it is where operators' calls are refused.
  private func isOperator(_ request: HttpRequest) -> Bool {
    let credential = request.header("authorization")
    if credential == nil, !request.peer.isLocal || !host.node.settings.trustsLoopback {
      return false
    }
    return Self.isTrusted(request)
      && host.tokenHost.adminTokens.isOperator(credential, request.peer, at: host.loop.now)
  }

  /// A web page can have its own site's name lead to this machine, and read what is served here. So a call without a credential
  /// must come by a name that no site has.
  private static func isTrusted(_ request: HttpRequest) -> Bool {
    if request.header("authorization") != nil { return true }
    guard let named = request.header("host").flatMap({ WebAddress("http://\($0)/") }) else {
      return false
    }
    return named.host.contains(":") || !named.host.contains(".")
      || named.host.allSatisfy { $0.isNumber || $0 == "." }
  }
}

/// The page of a list that a query asks for, by upstream's rules: a limit out of range is the nearest one in it.
struct PageQuery {
  var skill: String?
  var limit: Int
  var offset = 0

  init(_ request: HttpRequest, standard: Int) throws(Fault) {
    limit = standard
    guard let parameters = request.parameters else {
      throw Fault(.badRequest, "the query is not percent-encoded UTF-8")
    }
    for (name, value) in parameters where !value.isEmpty {
      switch name {
      case "skill": skill = value
      case "limit":
        let wanted = try Self.number(name, value)
        limit = wanted <= 0 ? standard : min(wanted, Limits.discoverMost)
      case "offset": offset = max(0, try Self.number(name, value))
      default: break
      }
    }
  }

  private static func number(_ name: String, _ text: String) throws(Fault) -> Int {
    guard let number = Int(text) else { throw Fault(.badRequest, "`\(name)` is a number") }
    return number
  }
}
