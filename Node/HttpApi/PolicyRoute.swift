import Base
import Json
import TrustMessages

/// The routes of a tenant's policy. Pure.
enum PolicyRoute: Equatable {
  case policy, explain

  var methods: [String] { self == .policy ? ["GET", "PUT"] : ["GET"] }
  var members: [String] { self == .policy ? ["policy", "replace_root", "follows"] : [] }

  func request(_ method: String, _ query: ApiQuery, _ body: RequestBody) throws(Fault)
    -> TrustRequest.Kind
  {
    if self == .explain {
      return .explainCall(
        TrustExplainQuery(
          skill: query["skill"] ?? "", tenant: query["tenant"] ?? "", agent: query["agent"] ?? ""))
    }
    if method == "GET" { return .getPolicy(TrustPolicyQuery()) }
    return try .putPolicy(
      TrustPolicyUpload(
        policy: body.base64("policy"), replaceRoot: body.optionalBool("replace_root") ?? false,
        follows: body.has("follows") ? body.base64("follows") : nil))
  }
}

extension TrustStoredPolicy {
  var json: JsonValue {
    var members: [JsonMember] = [
      ("policy", policy.isEmpty ? .null : .string(StandardBase64.encode(policy))),
      ("serial", .integer(Int64(clamping: serial))),
    ]
    if !rivals.isEmpty { members.append(("rivals", .string(StandardBase64.encode(rivals)))) }
    return .object(members)
  }
}

extension TrustExplanation {
  var json: JsonValue {
    .object([
      ("allowed", .bool(isAllowed)), ("rule", .string(rule)),
      ("rate", rate > 0 ? .number(rate) : .null), ("notes", .strings(notes)),
      ("open_to", .strings(openTo)),
    ])
  }
}

extension ApiAnswer {
  mutating func add(_ name: String, _ value: JsonValue) {
    if case .object(let members) = body { body = .object(members + [JsonMember(name, value)]) }
  }
}
