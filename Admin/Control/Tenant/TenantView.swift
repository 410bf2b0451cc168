internal import AdminMessages
internal import Base
internal import Json

/// How a tenant looks in every command.
enum TenantView {
  static let columns: [Column] = [
    .left("TENANT"), .left("STATE"), .right("KEYS"), .right("CHANNELS"), .right("MESSAGES TODAY"),
    .right("BYTES TODAY"), .wide("ID"), .wide("CREATED"), .wide("QUOTA"), .wide("REGION"),
  ]

  /// The columns for these tenants: the region is shown in every table once one of them has a region.
  static func columns(hasRegions: Bool) -> [Column] {
    hasRegions ? columns.dropLast() + [.left("REGION")] : columns
  }

  private static func state(_ t: AdminTenant) -> String {
    t.erasure == "pending" ? "erasing" : t.erasure == "kept" ? "not erased" : t.state
  }

  static func row(_ t: AdminTenant) -> ViewRow {
    ViewRow(
      cells: [
        t.tenant, state(t), "\(t.keys)", "\(t.channels)", "\(t.messagesToday)",
        Shown.size(t.bytesToday),
        t.tenantID, Shown.time(t.createdUnixNs), quotaText(t.quota ?? AdminQuota()),
        Shown.orDash(t.region),
      ], json: json(t), name: t.tenant)
  }

  static func fields(_ t: AdminTenant) -> [Field] {
    let quota = t.quota ?? AdminQuota()
    return [
      Field("Tenant", t.tenant), Field("State", state(t)), Field("Id", t.tenantID, wide: true),
      Field("Created", Shown.time(t.createdUnixNs)), Field("Keys", "\(t.keys)"),
      Field("Channels", "\(t.channels)"),
      Field("Today", "\(t.messagesToday) messages, \(Shown.size(t.bytesToday))"),
      Field("Quota a day", quotaText(quota)),
    ] + limitFields(t) + (t.region.isEmpty ? [] : [Field("Region", t.region)])
      + (t.erasedChannels == 0 ? [] : [Field("Erased channels", "\(t.erasedChannels)")])
  }

  private static func limitFields(_ t: AdminTenant) -> [Field] {
    guard let limits = t.limits else { return [] }
    let most = limits.storedBytes == 0 ? ", no limit" : " of \(Shown.size(limits.storedBytes))"
    let skills: [Field] =
      limits.skills.map {
        [Field("Skills", "\(t.skills)" + ($0 == 0 ? ", no limit" : " of \($0)"))]
      } ?? []
    return [
      Field("Stored", Shown.size(t.storedBytes) + most),
      Field("Calls a second", Shown.limit(limits.callsPerSecond)),
    ] + skills
  }

  private static func limitMembers(_ t: AdminTenant) -> [JsonMember] {
    guard let limits = t.limits else { return [] }
    return [
      JsonMember("stored_bytes", .unsigned(t.storedBytes)),
      JsonMember("skills", limits.skills == nil ? .null : .unsigned(t.skills)),
      JsonMember(
        "limits",
        .object([
          JsonMember("stored_bytes", .unsigned(limits.storedBytes)),
          JsonMember("calls_per_second", .unsigned(limits.callsPerSecond)),
          JsonMember("skills", limits.skills.map { .unsigned($0) } ?? .null),
        ])),
    ]
  }

  static func quotaText(_ q: AdminQuota) -> String {
    if q.messagesPerDay == 0, q.bytesPerDay == 0, q.tokensPerDay == 0 { return "no limit" }
    return
      "messages \(Shown.limit(q.messagesPerDay)), bytes \(Shown.limitSize(q.bytesPerDay)), "
      + "tokens \(Shown.limit(q.tokensPerDay))"
  }

  static func json(_ t: AdminTenant) -> JsonValue { .object(members(t)) }

  static func members(_ t: AdminTenant) -> [JsonMember] {
    let quota = t.quota ?? AdminQuota()
    return [
      JsonMember("tenant", .string(t.tenant)), JsonMember("tenant_id", .string(t.tenantID)),
      JsonMember("state", .string(t.state)), JsonMember("created", Shown.timeJson(t.createdUnixNs)),
      JsonMember("keys", .unsigned(t.keys)), JsonMember("channels", .unsigned(t.channels)),
      JsonMember("messages_today", .unsigned(t.messagesToday)),
      JsonMember("bytes_today", .unsigned(t.bytesToday)),
      JsonMember(
        "quota",
        .object([
          JsonMember("messages_per_day", .unsigned(quota.messagesPerDay)),
          JsonMember("bytes_per_day", .unsigned(quota.bytesPerDay)),
          JsonMember("tokens_per_day", .unsigned(quota.tokensPerDay)),
        ])),
      JsonMember("region", RegionView.json(region: t.region)),
    ] + limitMembers(t) + (t.erasure.isEmpty ? [] : [JsonMember("erasure", .string(t.erasure))])
  }

  static func record(_ t: AdminTenant, notes: [Note] = []) -> View {
    .record(fields(t), json(t), name: t.tenant, notes: notes)
  }
}
