internal import Base
internal import BaseCrypto
internal import Credentials
internal import Http
internal import Json
internal import Loop
internal import Settings

/// Manages keys as a tenant, with one of its own keys over the token API.
final class TenantKeys: KeyService {
  /// Enough for a tenant's 1,000 keys with the longest patterns.
  private static let answerBytes = 4 << 20

  private let web = WebClient(proxies: .current)
  private let apiKey: String
  private let caCertificates: [[UInt8]]
  private let timeout: Interval
  /// The first is in use; those that did not answer are removed.
  private var addresses: [WebAddress]

  /// Connects to the URL in `terms`, and checks that the key in the file is fit to make this credential's key.
  init(keyFile: String, tenant: String, terms: CredentialTerms, _ call: Call) throws(Fault) {
    guard let url = terms.url else { throw Fault(.usage, "--tenant-key-file requires --url") }
    if let option = NodeTarget.options.first(where: call.parsed.has) {
      throw Fault(.usage, "--tenant-key-file asks the node at --url, and does not accept \(option)")
    }
    addresses = try RelayUrl.parse(url)
    apiKey = try SecretInput.apiKey(keyFile)
    timeout = try call.timeout()
    let pem = Array((terms.authorityPem ?? "").utf8)
    caCertificates = pem.isEmpty ? [] : try Certificate.read(pem: pem).map(\.der)
    if !call.parsed.has("--insecure"),
      let plain = addresses.first(where: \.isExposed)
    {
      throw Fault(.usage, "\(plain) would get the key in clear text: use https, or say --insecure")
    }
    let account = try account()
    guard let owner = account["tenant"]?.text, owner == tenant else {
      throw Fault(
        .conflict, "the key in \(keyFile) does not belong to the root's tenant, \(tenant)")
    }
    if let agent = account["key"]?["agent"]?.text, agent != terms.agent {
      throw Fault(.forbidden, "the key in \(keyFile) is bound to agent \(agent)")
    }
  }

  deinit { web.close() }

  func rights(ofKey id: String) throws(Fault) -> KeyRights? {
    let keys = try request("GET", "/v1/keys")["keys"]?.items ?? []
    guard let key = keys.first(where: { $0["id"]?.text == id }) else { return nil }
    func list(_ name: String) -> [String] { key[name]?.items.compactMap(\.text) ?? [] }
    return KeyRights(
      agent: key["agent"]?.text, scopes: list("scopes"), publish: list("publish"),
      read: list("read"))
  }

  func create(_ rights: KeyRights) throws(Fault) -> NewKey {
    var body: [JsonMember] = [
      ("label", .string(KeyRights.label)), ("scopes", .strings(rights.scopes)),
    ]
    if rights.hasPatterns {
      body += [("publish", .strings(rights.publish)), ("read", .strings(rights.read))]
    }
    let path = rights.agent.map { "/v1/agents/\(Text.urlComponent($0))/keys" } ?? "/v1/keys"
    let made = try request("POST", path, .object(body))
    guard let id = made["id"]?.text, let text = made["api_key"]?.text else {
      throw Fault(.internal, "\(addresses[0]) answered without an API key")
    }
    return NewKey(id: id, text: text, expires: made["expires_at"]?.text)
  }

  func setSkills(_ skills: [String], ofKey id: String) throws(Fault) {
    let path = "/v1/keys/\(Text.urlComponent(id))/skills"
    do {
      _ = try request("PUT", path, .object([("skills", .strings(skills))]))
    } catch {
      // The key has just been made, so it is the path that the node does not know.
      guard error.code == .notFound else { throw error }
      throw Fault(.unimplemented, "\(addresses[0]) runs an older version")
    }
  }

  func revoke(_ id: String) throws(Fault) {
    _ = try request("DELETE", "/v1/keys/" + Text.urlComponent(id))
  }

  /// Asks each address in turn. Only this read is repeated, so that no key is made twice.
  private func account() throws(Fault) -> JsonValue {
    while true {
      do {
        return try request("GET", "/v1/account")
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
