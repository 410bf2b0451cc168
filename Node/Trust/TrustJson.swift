internal import Base
public import Json
public import TrustMessages

// The JSON of the token API, of the command line and of the console.

extension JsonValue {
  fileprivate init(_ texts: [String: String]) {
    self = .object(texts.sorted { $0.key < $1.key }.map { ($0.key, .string($0.value)) })
  }

  /// nil for anything but an object of strings.
  public var texts: [String: String]? {
    guard case .object(let members) = self else { return nil }
    let pairs = members.compactMap { member in member.value.text.map { (member.name, $0) } }
    return pairs.count == members.count ? Dictionary(pairs) { first, _ in first } : nil
  }
}

extension TrustRuleView {
  public var json: JsonValue {
    let rule = rule ?? TrustRule()
    return .object([
      ("id", .string(id)), ("issuer", .string(rule.issuer)), ("audience", .string(rule.audience)),
      ("claims", JsonValue(rule.matchedClaims)), ("agent", .string(rule.agent)),
      ("scopes", .strings(rule.scopes)),
      ("publish", .strings(rule.publish)), ("read", .strings(rule.read)),
      ("key_source", .string(keySource)),
      ("key_ids", .strings(keyIds)), ("key_error", .string(error)),
      ("no_audience", .bool(rule.hasNoAudience)), ("type", .string(rule.tokenType ?? "")),
      ("skipped_keys", .array(skippedKeys.map(\.json))),
    ])
  }
}

extension TrustSkippedKey {
  fileprivate var json: JsonValue {
    .object([("position", .count(position)), ("id", .string(id)), ("reason", .string(reason))])
  }
}

extension TrustExport {
  public var json: JsonValue { .object(members) }

  var members: [JsonMember] {
    var members: [JsonMember] = [
      ("skill", .string(skill)), ("peer", .string(peer)), ("callers", .strings(callers)),
      ("description", .string(description)), ("tags", JsonValue(tags)),
    ]
    if isByPolicy { members.append(("by_policy", .bool(true))) }
    if !agents.isEmpty { members.append(("agents", .strings(agents))) }
    return keyID.isEmpty ? members : members + [("key_id", .string(keyID))]
  }
}

extension TrustCard {
  /// Also a JWKS.
  public func json(text: String) -> JsonValue {
    let jwks = verifyingKeys.map {
      JsonValue([
        "kty": "OKP", "crv": "Ed25519", "use": "sig", "alg": $0.algorithm, "kid": $0.id,
        "x": Text.base64url($0.key),
      ])
    }
    return .object([
      ("name", .string(name)), ("urls", .strings(urls)), ("card", .string(text)),
      ("keys", .array(jwks)),
    ])
  }
}

extension TrustPeer {
  public var name: String { card?.name ?? "" }

  /// Without the time, which each reader writes in its own form.
  public var members: [JsonMember] {
    [
      ("name", .string(name)), ("urls", .strings(card?.urls ?? [])), ("state", .string(state)),
      ("error", .string(error)),
      ("exports", .count(exports)), ("imports", .count(imports)), ("guests", .count(guests)),
      ("messages_today", .count(messagesToday)), ("bytes_today", .count(bytesToday)),
      ("clock_skew_seconds", clockSkewSeconds.map(JsonValue.integer) ?? .null),
    ]
  }
}

extension TrustGuest {
  /// `tenant/agent@cluster`, or `tenant@cluster` for all its agents.
  public var name: String {
    guard !agent.isEmpty, let home = QualifiedName(tenant) else { return tenant }
    return "\(home.name)/\(agent)@\(home.cluster)"
  }

  /// From its `name`.
  public init?(name: String) {
    guard let whole = QualifiedName(name) else { return nil }
    let parts = whole.name.unicodeScalars
      .split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false).map { String($0) }
    guard isOrgName(parts[0]), parts.last != "" else { return nil }
    self.init(tenant: "\(parts[0])@\(whole.cluster)", agent: parts.count == 2 ? parts[1] : "")
  }
}
