internal import AdminMessages
internal import Base
internal import Credentials
internal import Json
internal import Settings
internal import TrustMessages

struct BoundKey {
  let agent: String
  /// By the node's clock.
  let createdUnix: Int64
}

/// A node's view of one tenant's policy and certificates. The commands verify every signature in it themselves.
protocol PolicyService {
  /// Returns the signed policy; empty: the tenant has none.
  func policy() throws(Fault) -> [UInt8]
  func upload(_ upload: TrustPolicyUpload) throws(Fault) -> TrustStoredPolicy
  func explain(_ query: TrustExplainQuery) throws(Fault) -> TrustExplanation
  func certificates() throws(Fault) -> TrustSeenCertificates
  /// Returns the tenant's API keys that are bound to an agent.
  func boundKeys() throws(Fault) -> [BoundKey]
  /// Tells the node the credential's certificate.
  func report(_ credential: AgentCredential) throws(Fault)
}

extension Call {
  /// The options of a command that a tenant can run without an operator's access.
  static let tenantAccess: [CommandOption] = [
    CommandOption(
      "--tenant-key-file", value: "FILE",
      "Ask the node at --url with this key of the tenant, not as an operator."),
    CommandOption("--url", value: "URL", "The token API, for --tenant-key-file."),
  ]

  /// Connects as the tenant or as an operator. `tenant` nil: that of the key.
  func policyService(of tenant: String?) throws(Fault) -> any PolicyService {
    if let path = parsed.value("--tenant-key-file") {
      return try TenantKeys(keyFile: path, tenant: tenant, site: RelaySite(parsed), self)
    }
    if parsed.has("--url") { throw Fault(.usage, "--url requires --tenant-key-file") }
    guard let tenant else { throw Fault(.usage, "name the TENANT, or give its --root") }
    return OperatorKeys(link: try link(), tenant: tenant, timeout: try timeout())
  }
}

extension OperatorKeys: PolicyService {
  func policy() throws(Fault) -> [UInt8] {
    let stored: TrustStoredPolicy = try link.call(
      AdminService.getPolicy, TrustPolicyQuery(tenant: tenant), timeout: timeout)
    return stored.policy + stored.rivals
  }

  func upload(_ upload: TrustPolicyUpload) throws(Fault) -> TrustStoredPolicy {
    try link.call(AdminService.putPolicy, upload, timeout: timeout)
  }

  func explain(_ query: TrustExplainQuery) throws(Fault) -> TrustExplanation {
    try link.call(AdminService.explainCall, query, timeout: timeout)
  }

  func certificates() throws(Fault) -> TrustSeenCertificates {
    try link.call(
      AdminService.listCertificates, TrustPolicyQuery(tenant: tenant), timeout: timeout)
  }

  func boundKeys() throws(Fault) -> [BoundKey] {
    try keys().compactMap { key in
      key.binding.map { BoundKey(agent: $0.agent, createdUnix: key.createdUnixNs / 1_000_000_000) }
    }
  }

  func report(_ credential: AgentCredential) throws(Fault) {
    let certificate = try TrustSeenCertificate(credential)
    let _: TrustSeenCertificates = try link.call(
      AdminService.reportCertificate, certificate, timeout: timeout)
  }
}

extension TenantKeys: PolicyService {
  func policy() throws(Fault) -> [UInt8] {
    let answer: JsonValue = try requestOfNewRoute("GET", "/v1/policy")
    return answer.bytes("policy") + answer.bytes("rivals")
  }

  func upload(_ upload: TrustPolicyUpload) throws(Fault) -> TrustStoredPolicy {
    var body: [JsonMember] = [
      ("policy", .string(StandardBase64.encode(upload.policy))),
      ("replace_root", .bool(upload.replaceRoot)),
    ]
    if let digest = upload.follows {
      body.append(("follows", .string(StandardBase64.encode(digest))))
    }
    let answer: JsonValue = try requestOfNewRoute("PUT", "/v1/policy", .object(body))
    return TrustStoredPolicy(
      policy: answer.bytes("policy"), revokedKeys: answer.texts("revoked_keys"),
      unconfirmed: answer.texts("unconfirmed"))
  }

  func explain(_ query: TrustExplainQuery) throws(Fault) -> TrustExplanation {
    let pairs: [String] = [
      ("skill", query.skill), ("tenant", query.tenant), ("agent", query.agent),
    ]
    .map { "\($0)=\(Text.urlComponent($1))" }
    let answer: JsonValue = try requestOfNewRoute(
      "GET", "/v1/policy/explain?" + pairs.joined(separator: "&"))
    return TrustExplanation(
      isAllowed: answer["allowed"] == .bool(true), rule: answer["rule"]?.text ?? "",
      rate: answer.number("rate") ?? 0, notes: answer.texts("notes"),
      openTo: answer.texts("open_to"))
  }

  func certificates() throws(Fault) -> TrustSeenCertificates {
    let answer: JsonValue = try requestOfNewRoute("GET", "/v1/credentials")
    let all: [TrustSeenCertificate] = (answer["credentials"]?.items ?? []).map {
      TrustSeenCertificate(
        certificate: $0.bytes("certificate"), keyID: $0["key_id"]?.text ?? "",
        lastSeenUnix: $0.number("last_seen_unix") ?? 0,
        caExpiresUnix: $0.number("ca_expires_unix") ?? 0,
        isRevoked: $0["revoked"] == .bool(true), isVerified: $0["verified"] == .bool(true),
        state: $0["state"]?.text ?? "", problem: $0["problem"]?.text ?? "")
    }
    return TrustSeenCertificates(certificates: all, omitted: answer.number("omitted") ?? 0)
  }

  func boundKeys() throws(Fault) -> [BoundKey] {
    let answer: JsonValue
    do {
      answer = try requestOfNewRoute("GET", "/v1/keys")
    } catch {
      // A tenant's key may lack the scope for this list, and can still revoke.
      guard error.code == .forbidden else { throw error }
      return []
    }
    return (answer["keys"]?.items ?? []).compactMap { key in
      guard let agent = key["agent"]?.text, let time = key["created_at"]?.text,
        let created = TimeArgument.unixNanoseconds(time, at: .zero)
      else { return nil }
      return BoundKey(agent: agent, createdUnix: created / 1_000_000_000)
    }
  }

  func report(_ credential: AgentCredential) throws(Fault) {
    let seen = try TrustSeenCertificate(credential)
    let cas: JsonValue = .string(StandardBase64.encode(seen.caFingerprints ?? []))
    let url: JsonMember = ("url", .string(seen.url ?? ""))
    var body: [JsonMember] = [
      ("certificate", .string(StandardBase64.encode(seen.certificate))),
      ("key_id", .string(seen.keyID)),
      ("ca_expires_unix", .integer(seen.caExpiresUnix)), ("ca_fingerprints", cas), url,
    ]
    // Certificates are public, so a credential's own key has to prove that it has this one.
    if credential.terms.apiKey == apiKey {
      let now: Int64 = unixNow()
      let proof: [UInt8] = credential.prove(.signIn(bearer: apiKey, agent: "", at: now))
      let fields: [JsonMember] = [
        ("proof", .string(StandardBase64.encode(proof))), ("agent", .string("")),
        ("time", .integer(now)),
        ("ca_expires", .integer(seen.caExpiresUnix)), ("ca_fingerprints", cas), url,
      ]
      body = [("certificate", .object(fields))]
    }
    _ = try requestOfNewRoute("POST", "/v1/credentials", .object(body))
  }
}

extension TrustSeenCertificate {
  fileprivate init(_ credential: AgentCredential) throws(Fault) {
    let site: RelaySite = try RelaySite(credential.terms)
    self.init(
      certificate: credential.certificate.encoded,
      keyID: credential.terms.apiKey.flatMap(Control.keyID) ?? "",
      caExpiresUnix: site.caExpiresUnix, caFingerprints: site.caFingerprints, url: site.url ?? "")
  }
}

extension JsonValue {
  fileprivate func bytes(_ name: String) -> [UInt8] {
    self[name]?.text.flatMap(StandardBase64.decode) ?? []
  }
  fileprivate func texts(_ name: String) -> [String] { self[name]?.items.compactMap(\.text) ?? [] }

  fileprivate func number<Number: LosslessStringConvertible>(_ name: String) -> Number? {
    self[name].flatMap { Number(String(decoding: $0.bytes, as: UTF8.self)) }
  }
}
