internal import Base
internal import BaseCrypto
internal import Http
internal import Json
internal import Loop
internal import Settings

/// Manages keys as a tenant, with one of its own keys over the token API.
final class TenantKeys: KeyService {
  /// Enough for all of a tenant's keys, or all of its certificates.
  private static let answerBytes = 64 << 20

  private let web = WebClient(proxies: .current)
  let apiKey: String
  private let caCertificates: [[UInt8]]
  private let timeout: Interval
  /// The first is in use; those that did not answer are removed.
  private var addresses: [WebAddress]

  init(apiKey: String, site: RelaySite, timeout: Interval) throws(Fault) {
    guard let url = site.url else { throw Fault(.usage, "--tenant-key-file requires --url") }
    addresses = try RelayUrl.parse(url)
    caCertificates = site.caCertificates.map(\.der)
    self.apiKey = apiKey
    self.timeout = timeout
  }

  /// Connects, and checks that the key in the file belongs to the tenant and is bound to no other agent.
  convenience init(
    keyFile: String, tenant: String?, agent: String? = nil, site: RelaySite, _ call: Call
  ) throws(Fault) {
    if let option = NodeTarget.options.first(where: call.parsed.has) {
      throw Fault(.usage, "--tenant-key-file asks the node at --url, and does not accept \(option)")
    }
    try self.init(apiKey: SecretInput.apiKey(keyFile), site: site, timeout: call.timeout())
    if !call.parsed.has("--insecure"),
      let plain = addresses.first(where: \.isExposed)
    {
      throw Fault(.usage, "\(plain) would get the key in clear text: use https, or say --insecure")
    }
    let account = try requestAnywhere("GET", "/v1/account", nil)
    if let tenant, account["tenant"]?.text != tenant {
      throw Fault(
        .conflict, "the key in \(keyFile) does not belong to the root's tenant, \(tenant)")
    }
    if let bound = account["key"]?["agent"]?.text, bound != agent {
      throw Fault(.forbidden, "the key in \(keyFile) is bound to agent \(bound)")
    }
  }

  deinit { web.close() }

  func rights(ofKey id: String) throws(Fault) -> KeyRights? {
    let keys = try request("GET", "/v1/keys")["keys"]?.items ?? []
    guard let key = keys.first(where: { $0["id"]?.text == id }) else { return nil }
    func list(_ name: String) -> [String] { key[name]?.items.compactMap(\.text) ?? [] }
    func time(_ name: String) -> Int64 {
      key[name]?.text.flatMap { TimeArgument.unixNanoseconds($0, at: .zero) } ?? 0
    }
    return KeyRights(
      agent: key["agent"]?.text, scopes: list("scopes"), publish: list("publish"),
      read: list("read"),
      lifeSeconds: KeyRights.life(from: time("created_at"), to: time("expires_at")))
  }

  func create(_ rights: KeyRights) throws(Fault) -> NewKey {
    var body: [JsonMember] = [
      ("label", .string(KeyRights.label)), ("scopes", .strings(rights.scopes)),
    ]
    if rights.hasPatterns {
      body += [("publish", .strings(rights.publish)), ("read", .strings(rights.read))]
    }
    if let life = rights.lifeSeconds { body.append(("ttl_seconds", .integer(life))) }
    let path = rights.agent.map { "/v1/agents/\(Text.urlComponent($0))/keys" } ?? "/v1/keys"
    let made = try request("POST", path, .object(body))
    guard let id = made["id"]?.text, let text = made["api_key"]?.text else {
      throw Fault(.internal, "\(addresses[0]) answered without an API key")
    }
    return NewKey(id: id, text: text, expires: made["expires_at"]?.text)
  }

  func setSkills(_ skills: [String], ofKey id: String) throws(Fault) {
    let path = "/v1/keys/\(Text.urlComponent(id))/skills"
    _ = try requestOfNewRoute("PUT", path, .object([("skills", .strings(skills))]))
  }

  /// Makes an idempotent request that a node of 0.3.0 does not know, and throws `unimplemented` at such a node.
  func requestOfNewRoute(_ method: String, _ path: String, _ body: JsonValue? = nil) throws(Fault)
    -> JsonValue
  {
    do {
      return try requestAnywhere(method, path, body)
    } catch {
      guard error.code == .notFound else { throw error }
      throw Fault(.unimplemented, "\(addresses[0]) runs an older version (\(error))")
    }
  }

  func revoke(_ id: String) throws(Fault) {
    _ = try request("DELETE", "/v1/keys/" + Text.urlComponent(id))
  }

  /// Asks each address in turn. Only idempotent requests are repeated, so that no key is made twice.
  private func requestAnywhere(_ method: String, _ path: String, _ body: JsonValue?) throws(Fault)
    -> JsonValue
  {
    while true {
      do {
        return try request(method, path, body)
      } catch {
        guard ExitCode(error.code) == .unreachable, addresses.count > 1 else { throw error }
        addresses.removeFirst()
      }
    }
  }

  private func request(_ method: String, _ path: String, _ body: JsonValue? = nil) throws(Fault)
    -> JsonValue
  {
    let base = addresses[0]
    let prefix = base.target.dropLast(base.target.hasSuffix("/") ? 1 : 0)
    var request = WebRequest(
      method, base.at(prefix + path),
      headers: [("authorization", "Bearer " + apiKey), ("content-type", "application/json")],
      body: body?.bytes ?? [], timeout: timeout, answerBytes: Self.answerBytes)
    request.caCertificates = caCertificates
    let results = Handoff<Result<WebAnswer, WebFault>>()
    web.call(request) { results.put($0) }
    guard case .element(let result) = results.take() else { throw Fault(.deadlineExceeded) }
    switch result {
    case .failure(let fault):
      let reason = fault.reason == .untrustedCertificate ? fault.reason : nil
      throw Fault(.unreachable, "\(base): \(fault)", reason: reason)
    case .success(let answer):
      let json = JsonValue(parsing: answer.body)
      if let json, (200..<300).contains(answer.status) { return json }
      guard let name = json?["code"]?.text, let code = FaultCode(rawValue: name) else {
        throw Fault(.unreachable, "\(base) does not answer as a token API (HTTP \(answer.status))")
      }
      throw Fault(code, "\(base): \(json?["error"]?.text ?? code.what)")
    }
  }
}
