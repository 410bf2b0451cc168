internal import AdminMessages
internal import Base

/// The rights of a credential's API key. Only these and the public certificate go to a node.
struct KeyRights: Equatable {
  /// A node recognises the key of a credential by this label.
  static let label = "credential"
  /// The scopes that calls and channels need. A credential's key cannot make further keys.
  static let agentScopes = ["channels", "invites", "tokens"]

  /// nil: the key is not bound to a name.
  var agent: String?
  var scopes = agentScopes
  /// With neither list the key may use all that its tenant may.
  var publish: [String] = []
  var read: [String] = []
  /// nil: the key does not expire.
  var lifeSeconds: Int64?

  var hasPatterns: Bool { !publish.isEmpty || !read.isEmpty }

  /// Both times are Unix nanoseconds; `expires` 0: never.
  static func life(from created: Int64, to expires: Int64) -> Int64? {
    expires == 0 ? nil : max(1, expires / 1_000_000_000 - created / 1_000_000_000)
  }
}

/// An API key that a node has just made.
struct NewKey {
  var id: String
  var text: String
  /// The time at which it expires, in RFC 3339; nil: never.
  var expires: String?
}

/// Manages one tenant's API keys.
protocol KeyService: PolicyService {
  /// Returns the rights of a key, revoked or not; nil: the tenant has no such key.
  func rights(ofKey id: String) throws(Fault) -> KeyRights?
  func create(_ rights: KeyRights) throws(Fault) -> NewKey
  /// Replaces the skills that a key may serve and export. Throws `unimplemented` at a node of 0.3.0.
  func setSkills(_ skills: [String], ofKey id: String) throws(Fault)
  func revoke(_ id: String) throws(Fault)
}

/// Manages keys as an operator, over the admin service.
struct OperatorKeys: KeyService {
  let link: any AdminLink
  let tenant: String
  let timeout: Interval

  func keys() throws(Fault) -> [AdminKey] {
    let found: AdminListKeysResponse = try link.call(
      AdminService.listKeys, AdminTenantRequest(tenant: tenant), timeout: timeout)
    return found.keys
  }

  func key(_ id: String) throws(Fault) -> AdminKey? { try keys().first { $0.keyID == id } }

  func rights(ofKey id: String) throws(Fault) -> KeyRights? {
    try key(id).map {
      KeyRights(
        agent: $0.binding?.agent, scopes: $0.scopes, publish: $0.binding?.publish ?? [],
        read: $0.binding?.read ?? [],
        lifeSeconds: KeyRights.life(from: $0.createdUnixNs, to: $0.expiresUnixNs))
    }
  }

  func create(_ rights: KeyRights) throws(Fault) -> NewKey {
    let request = AdminCreateKeyRequest(
      tenant: tenant, label: KeyRights.label, scopes: rights.scopes,
      ttlSeconds: rights.lifeSeconds ?? 0)
    let made: AdminCreateKeyResponse
    if let agent = rights.agent {
      let binding = AdminKeyBinding(agent: agent, publish: rights.publish, read: rights.read)
      made = try link.call(
        AdminService.createBoundKey, AdminCreateBoundKeyRequest(key: request, binding: binding),
        timeout: timeout)
    } else {
      made = try link.call(AdminService.createKey, request, timeout: timeout)
    }
    let expires: Int64 = made.key?.expiresUnixNs ?? 0
    return NewKey(
      id: made.key?.keyID ?? "", text: made.apiKey,
      expires: expires == 0 ? nil : Shown.time(expires))
  }

  func setSkills(_ skills: [String], ofKey id: String) throws(Fault) {
    let _: AdminKeySkills = try link.call(
      AdminService.setKeySkills, AdminKeySkillsRequest(keyID: id, skills: skills), timeout: timeout)
  }

  /// Extends a key's list of skills. A key without a list may serve them already.
  func addSkills(_ skills: [String], toKey id: String) throws(Fault) {
    let found: AdminKeySkills = try link.call(
      AdminService.getKeySkills, AdminKeySkillsRequest(keyID: id), timeout: timeout)
    if found.recorded { try setSkills(found.skills + skills, ofKey: id) }
  }

  func revoke(_ id: String) throws(Fault) {
    let _: AdminKey = try link.call(
      AdminService.revokeKey, AdminRevokeKeyRequest(keyID: id), timeout: timeout)
  }

  /// Returns the node's status for its URLs. A node of 0.2.0 names only the one without TLS.
  func status() throws(Fault) -> AdminNodeStatus {
    if link.isOffline { return AdminNodeStatus() }
    var status: AdminNodeStatus = try link.call(
      AdminService.getStatus, AdminGetStatusRequest(), timeout: timeout)
    if status.apiUrls.isEmpty { status.apiUrls = ["http://" + status.httpAddress] }
    return status
  }
}

/// Returns the public id of an API key, which is the first 16 of its 48 bytes; nil: the text is no API key.
func keyID(of apiKey: String) -> String? {
  guard let bytes = Text.base32Decode(String(apiKey.trimmingPrefix("sk_live_"))), bytes.count == 48
  else { return nil }
  return Text.base32(Array(bytes.prefix(16)))
}
