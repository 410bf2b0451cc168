package import Base
import Http
import Settings
import Token
import TrustMessages

/// Maps a request of the token API (Proto/openapi/token.yaml) to what the token engine is asked. Pure.
struct ApiRouter {
  /// The meaning of a request's method, path, query and body.
  enum Route: Equatable {
    case openapi
    case relays
    case skills
    case skill(String)
    case call(id: String, skill: String)
    case account
    case tokens
    case usage
    case callUsage
    case keys
    case key(String)
    case keySkills(String)
    case channels
    case invites
    case invite(String)
    case join
    case pending
    case putWelcome
    case welcome(String)
    case channel(String)
    case creator(String)
    case grants(String)
    case grant(String, String)
    case agentGrant(channel: String, org: String, agent: String)
    case agents
    case agent(String)
    case agentKeys(String)
    case keyPackages(String)
    case takeKeyPackage(String)
    case trust(TrustRoute)

    /// In the order they stand in an `allow` header.
    var methods: [String] {
      switch self {
      case .openapi, .relays, .account, .usage, .callUsage, .pending, .welcome, .grants, .skills,
        .skill:
        ["GET"]
      case .keys, .channels, .invites, .agents: ["GET", "POST"]
      case .tokens, .join, .putWelcome, .takeKeyPackage, .agentKeys: ["POST"]
      case .key, .invite, .grant, .creator, .call: ["DELETE"]
      case .channel: ["GET", "DELETE"]
      case .keySkills: ["GET", "PUT"]
      case .agentGrant: ["PUT", "DELETE"]
      case .agent: ["GET", "PUT", "DELETE"]
      case .keyPackages: ["GET", "POST", "DELETE"]
      case .trust(let route): route.methods
      }
    }

    /// The members that a body may have, as in Proto/openapi/token.yaml.
    var members: [String] {
      switch self {
      case .tokens: ["ttl_seconds", "scope", "adjustable", "certificate"]
      case .keys: ["label", "scopes", "ttl_seconds"]
      case .agentKeys: ["label", "scopes", "ttl_seconds", "publish", "read"]
      case .channels: ["name", "creator", "replace"]
      case .invites: ["channel", "max_uses", "ttl_seconds", "federation", "tenant"]
      case .join: ["channel", "token", "federation_token", "key_package", "identity"]
      case .putWelcome: ["request_id", "request_ids", "welcome", "refusal"]
      case .keySkills: ["skills"]
      case .agentGrant: ["admin"]
      case .agents: ["did", "display_name", "capabilities", "endpoint", "metadata", "public"]
      case .agent: ["display_name", "capabilities", "endpoint", "metadata", "public"]
      case .keyPackages: ["key_packages", "last_resort"]
      case .takeKeyPackage: ["tenant", "cipher_suite"]
      case .trust(let route): route.members
      default: []
      }
    }
  }

  /// nil: no such path. Throws when a segment is no percent-encoded text.
  static func route(_ path: String) throws(Fault) -> Route? {
    if path == "/openapi.yaml" { return .openapi }
    let raw = path.split(separator: "/", omittingEmptySubsequences: false)
    guard raw.count >= 3, raw.count <= 8, raw[0].isEmpty, raw[1] == "v1" else { return nil }
    var parts: [String] = []
    for segment in raw.dropFirst(2) {
      guard let part = Text.percentDecode(segment) else {
        throw Fault(.badRequest, "the path is not percent-encoded UTF-8")
      }
      if part.isEmpty { return nil }
      parts.append(part)
    }
    switch (parts[0], parts.count) {
    case ("account", 1): return .account
    case ("relays", 1): return .relays
    case ("skills", 1): return .skills
    case ("skills", 3): return .skill("\(parts[1])/\(parts[2])")
    case ("skills", 5) where parts[3] == "calls":
      return .call(id: parts[4], skill: "\(parts[1])/\(parts[2])")
    case ("tokens", 1): return .tokens
    case ("usage", 1): return .usage
    case ("usage", 2) where parts[1] == "calls": return .callUsage
    case ("keys", 1): return .keys
    case ("keys", 2): return .key(parts[1])
    case ("keys", 3) where parts[2] == "skills": return .keySkills(parts[1])
    case ("channels", 1): return .channels
    case ("channels", _): return channelRoute(Array(parts.dropFirst()))
    case ("agents", 1): return .agents
    case ("agents", 2): return .agent(parts[1])
    case ("agents", 3) where parts[2] == "keys": return .agentKeys(parts[1])
    case ("agents", 3): return parts[2] == "key-packages" ? .keyPackages(parts[1]) : nil
    case ("agents", 4):
      return parts[2] == "key-packages" && parts[3] == "take" ? .takeKeyPackage(parts[1]) : nil
    default: return TrustRoute(parts).map(Route.trust)
    }
  }

  private static func channelRoute(_ parts: [String]) -> Route? {
    switch (parts[0], parts.count) {
    case ("invites", 1): return .invites
    case ("invites", 2): return .invite(parts[1])
    case ("join", 1): return .join
    case ("pending", 1): return .pending
    case ("welcome", 1): return .putWelcome
    case ("welcome", 2): return .welcome(parts[1])
    case (_, 1): return .channel(parts[0])
    case (_, 2) where parts[1] == "creator": return .creator(parts[0])
    case (_, 2): return parts[1] == "grants" ? .grants(parts[0]) : nil
    case (_, 3): return parts[1] == "grants" ? .grant(parts[0], parts[2]) : nil
    case (_, 5) where parts[1] == "grants" && parts[3] == "agents":
      return .agentGrant(channel: parts[0], org: parts[2], agent: parts[4])
    default: return nil
    }
  }

  /// The action of a route and method that go together; nil for routes that the token engine does not answer.
  static func action(
    _ route: Route, _ method: String, query: ApiQuery, body: [UInt8],
    adjustLife: (Int64) -> Int64 = { $0 }
  ) throws(Fault) -> TokenAction? {
    let post = method == "POST"
    let members = try RequestBody(post || method == "PUT" ? body : [], known: route.members)
    switch route {
    case .openapi, .relays, .callUsage, .skills, .skill, .call: return nil
    case .trust(let route): return .trust(try route.request(method, query, members))
    case .account: return .account(org: nil)
    case .tokens:
      var seconds = try members.optionalInteger("ttl_seconds")
      // A value that no node accepts stays as it is, and is refused.
      if try members.optionalBool("adjustable") == true, let asked = seconds,
        (1...Int64(Limits.jwtMaxSeconds)).contains(asked)
      {
        seconds = adjustLife(asked)
      }
      let scope: String? = try members.optionalString("scope")
      guard let proof = try members.signInProof() else {
        return .issueToken(ttlSeconds: seconds, scope: scope)
      }
      return .trust(.signIn(TrustKeySignIn(ttlSeconds: seconds, scope: scope ?? "", proof: proof)))
    case .usage:
      return .usage(org: nil, from: try query.day("from"), to: try query.day("to"))
    case .keys where post: return try key(for: nil, members)
    case .agentKeys(let agent): return try key(for: agent, members)
    case .keys: return .listKeys(org: nil)
    case .key(let id): return .revokeKey(id: id)
    case .keySkills(let id):
      if method == "GET" { return .getKeySkills(id: id) }
      guard members.has("skills") else { throw Fault(.badRequest, "`skills` is missing") }
      return .setKeySkills(id: id, try members.strings("skills"))
    case .channels where post: return try registration(members)
    case .channels:
      return .listChannels(
        prefix: query["prefix"] ?? "", after: query["after"] ?? "", limit: try query.limit())
    case .invites where post: return try invite(members)
    case .invites: return .listInvites(channel: query["channel"] ?? "")
    case .invite(let id): return .revokeInvite(id: id)
    case .join:
      return .join(
        channel: try members.string("channel"), token: try invitation(members),
        keyPackage: try members.base64("key_package"), identity: try members.string("identity"))
    case .pending: return try pending(query)
    case .putWelcome: return try welcome(members)
    case .welcome(let id):
      let seconds = try query.count("wait", atMost: JoinLimits.waitSeconds) ?? 0
      return seconds > 0 ? .awaitWelcome(request: id, seconds: seconds) : .getWelcome(request: id)
    case .creator(let name): return .releaseChannel(name: name)
    case .channel(let name):
      return method == "GET" ? .getChannel(name: name) : .endChannel(name: name)
    case .grants(let name): return .listGrants(channel: name)
    case .grant(let name, let org): return .revokeGrant(channel: name, org: org)
    case .agentGrant(let name, let org, let agent):
      if method == "DELETE" { return .revokeAgent(channel: name, org: org, agent: agent) }
      return .grantAgent(
        channel: name, org: org, agent: agent, isAdmin: try members.optionalBool("admin") ?? false)
    case .agents, .agent, .keyPackages, .takeKeyPackage:
      return try agentAction(route, method, query: query, members)
    }
  }

  /// Bound keys have a path of their own: an older node ignores members that it does not know, and would make an unbound key.
  private static func key(for agent: String?, _ members: RequestBody) throws(Fault) -> TokenAction {
    let label = try members.optionalString("label") ?? ""
    let scopes = try members.strings("scopes")
    let seconds = try members.optionalInteger("ttl_seconds")
    if let agent {
      return .createBoundKey(
        org: nil, label: label, scopes: scopes, ttlSeconds: seconds, agent: agent,
        publish: try members.strings("publish"), read: try members.strings("read"))
    }
    if ["agent", "publish", "read"].contains(where: members.has) {
      throw Fault(.badRequest, "a key for one agent is made by POST /v1/agents/{name}/keys")
    }
    return .createKey(org: nil, label: label, scopes: scopes, ttlSeconds: seconds)
  }

  private static func registration(_ members: RequestBody) throws(Fault) -> TokenAction {
    let name = try members.string("name")
    let replace = try members.optionalBool("replace") ?? false
    if let creator = try members.optionalString("creator") {
      return .claimChannel(name: name, creator: creator, replace: replace)
    }
    if replace { throw Fault(.badRequest, "`replace` requires `creator`") }
    return .registerChannel(name: name)
  }

  private static func pending(_ query: ApiQuery) throws(Fault) -> TokenAction {
    guard let channel = query["channel"] else {
      throw Fault(.badRequest, "the parameter `channel` is missing")
    }
    let limit = try query.count("limit", atMost: JoinLimits.batch)
    let seconds = try query.count("wait", atMost: JoinLimits.waitSeconds)
    if limit == nil, seconds == nil { return .pending(channel: channel) }
    return .awaitPending(channel: channel, limit: limit ?? 1, seconds: seconds ?? 0)
  }

  private static func welcome(_ members: RequestBody) throws(Fault) -> TokenAction {
    if let reason = try members.optionalString("refusal") {
      if members.has("welcome") || members.has("request_ids") {
        throw Fault(.badRequest, "`refusal` goes with one `request_id`, in place of `welcome`")
      }
      return .refuseJoin(request: try members.string("request_id"), reason: reason)
    }
    guard members.has("request_ids") else {
      return .putWelcome(
        request: try members.string("request_id"), welcome: try members.base64("welcome"))
    }
    if members.has("request_id") {
      throw Fault(.badRequest, "`request_id` and `request_ids` are both given: leave out one")
    }
    return .putWelcomes(
      requests: try members.strings("request_ids"), welcome: try members.base64("welcome"))
  }

  private static func invite(_ members: RequestBody) throws(Fault) -> TokenAction {
    let uses = Int(clamping: try members.optionalInteger("max_uses") ?? 1)
    let channel = try members.string("channel")
    let tenant = try members.optionalString("tenant")
    let seconds = try members.optionalInteger("ttl_seconds") ?? 3_600
    if try members.optionalBool("federation") ?? false {
      return .createFederationInvite(
        channel: channel, maxUses: uses, ttlSeconds: seconds, tenant: tenant ?? "")
    }
    if tenant != nil {
      throw Fault(.badRequest, "`tenant` is for invites to another tenant: add `federation`, true")
    }
    return .createInvite(channel: channel, maxUses: uses, ttlSeconds: seconds)
  }

  /// The token of an invite of either kind, under either name.
  private static func invitation(_ members: RequestBody) throws(Fault) -> String {
    let token = try members.optionalString("token")
    let other = try members.optionalString("federation_token")
    if token != nil, other != nil {
      throw Fault(.badRequest, "`token` and `federation_token` are both given: leave out one")
    }
    if let found = token ?? other { return found }
    return try members.string("token")
  }

  /// True when a body of this content type may be read as JSON. Clients that send no type mean JSON.
  static func isJson(_ contentType: String?) -> Bool {
    guard let contentType else { return true }
    let type = contentType.prefix { $0 != ";" }.lowercased().filter { $0 != " " && $0 != "\t" }
    return type == "application/json" || (type.hasPrefix("application/") && type.hasSuffix("+json"))
  }

  /// The credential of an `authorization` field; nil when it is none of ours.
  static func credential(_ field: String?) -> String? { field.flatMap { bearer($0) } }
}

/// The parameters of a query: the first of each name, what is unknown is ignored.
package struct ApiQuery {
  private let parameters: [String: String]
  private let pairs: [(name: String, value: String)]

  package init(_ text: String) throws(Fault) {
    guard let all = HttpRequest.parameters(of: text) else {
      throw Fault(.badRequest, "the query is not percent-encoded UTF-8")
    }
    pairs = all
    parameters = Dictionary(all.map { ($0.name, $0.value) }) { first, _ in first }
  }

  package subscript(_ name: String) -> String? { parameters[name] }

  /// The values of a parameter that may be repeated.
  package func all(_ name: String) -> [String] { pairs.filter { $0.name == name }.map(\.value) }

  /// 1 to `Limits.listRows`; absent: the most.
  package func limit() throws(Fault) -> Int {
    guard let text = parameters["limit"] else { return Limits.listRows }
    guard text.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let limit = Int(text), limit >= 1
    else { throw Fault(.badRequest, "`limit` is a whole number from 1") }
    return min(limit, Limits.listRows)
  }

  /// From 0; absent: 0.
  func offset() throws(Fault) -> Int { try count("offset", atMost: .max) ?? 0 }

  /// A whole number from 0; a larger one than `most` means `most`.
  func count(_ name: String, atMost most: Int) throws(Fault) -> Int? {
    guard let text = parameters[name] else { return nil }
    guard text.utf8.allSatisfy({ (0x30...0x39).contains($0) }), let count = Int(text) else {
      throw Fault(.badRequest, "`\(name)` is a whole number from 0")
    }
    return min(count, most)
  }

  /// `YYYY-MM-DD` as days since 1970.
  package func day(_ name: String) throws(Fault) -> UInt32? {
    guard let text = parameters[name] else { return nil }
    guard let day = CalendarDay.read(text) else {
      throw Fault(.badRequest, "`\(name)` is a day as YYYY-MM-DD, from 1970 on")
    }
    return day
  }
}
