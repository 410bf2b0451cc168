internal import AdminMessages
internal import Json

/// How an API key looks in every command. Never the key itself.
enum KeyView {
  static let columns: [Column] = [
    .left("KEY ID"), .left("LABEL"), .left("STATE"), .left("CREATED"), .left("EXPIRES"),
    .left("LAST USED"), .left("AGENT"), .wide("SCOPES"), .wide("TENANT"), .wide("PUBLISH"),
    .wide("READ"),
  ]

  static func state(_ k: AdminKey) -> String { k.revokedUnixNs == 0 ? "active" : "revoked" }

  /// A key without any pattern may use every channel.
  private static func channels(_ k: AdminKey, _ right: KeyPath<AdminKeyBinding, [String]>) -> String
  {
    guard let binding = k.binding, !(binding.publish + binding.read).isEmpty else { return "all" }
    return KeyPattern.shown(binding[keyPath: right])
  }

  static func row(_ k: AdminKey) -> ViewRow {
    ViewRow(
      cells: [
        k.keyID, Shown.orDash(k.label), state(k), Shown.time(k.createdUnixNs),
        k.expiresUnixNs == 0 ? "never" : Shown.time(k.expiresUnixNs), Shown.time(k.lastUsedUnixNs),
        Shown.orDash(k.binding?.agent ?? ""), Shown.list(k.scopes), k.tenant,
        channels(k, \.publish), channels(k, \.read),
      ], json: .object(members(k)), name: k.keyID)
  }

  static func fields(_ k: AdminKey) -> [Field] {
    [
      Field("Key id", k.keyID), Field("Tenant", k.tenant), Field("Label", Shown.orDash(k.label)),
      Field("State", state(k)), Field("Scopes", Shown.list(k.scopes)),
      Field("Created", Shown.time(k.createdUnixNs)),
      Field("Expires", k.expiresUnixNs == 0 ? "never" : Shown.time(k.expiresUnixNs)),
      Field("Revoked", Shown.time(k.revokedUnixNs), wide: true),
      Field("Last used", Shown.time(k.lastUsedUnixNs), wide: true),
      Field("Agent", Shown.orDash(k.binding?.agent ?? ""), wide: k.binding == nil),
      Field("Publish", channels(k, \.publish), wide: k.binding == nil),
      Field("Read", channels(k, \.read), wide: k.binding == nil),
    ]
  }

  static func members(_ k: AdminKey) -> [JsonMember] {
    [
      JsonMember("key_id", .string(k.keyID)), JsonMember("tenant", .string(k.tenant)),
      JsonMember("label", .string(k.label)), JsonMember("state", .string(state(k))),
      JsonMember("scopes", .strings(k.scopes)),
      JsonMember("created", Shown.timeJson(k.createdUnixNs)),
      JsonMember("expires", Shown.timeJson(k.expiresUnixNs)),
      JsonMember("revoked", Shown.timeJson(k.revokedUnixNs)),
      JsonMember("last_used", Shown.timeJson(k.lastUsedUnixNs)),
      JsonMember("agent", k.binding.map { .string($0.agent) } ?? .null),
      JsonMember("publish", .strings(k.binding?.publish ?? [])),
      JsonMember("read", .strings(k.binding?.read ?? [])),
    ]
  }
}
