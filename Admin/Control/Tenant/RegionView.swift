internal import AdminMessages
internal import Json

/// How a tenant's binding to a region looks in every command. A binding without a region stands for an unbound tenant.
enum RegionView {
  static func record(_ b: AdminRegionBinding) -> View {
    var fields = [Field("Tenant", b.tenant), Field("Region", b.region.isEmpty ? "any" : b.region)]
    if !b.region.isEmpty {
      fields += [
        Field("State", b.state), Field("Nodes", Shown.list(b.nodes)),
        Field("Slots", "\(b.slots.count)"),
        Field("Slot numbers", Shown.list(b.slots.map { "\($0)" }), wide: true),
      ]
    }
    return .record(
      fields, json(b), name: b.tenant, notes: b.trouble.isEmpty ? [] : [Note(b.trouble, .bad)])
  }

  static func json(_ b: AdminRegionBinding) -> JsonValue {
    .object([
      JsonMember("tenant", .string(b.tenant)), JsonMember("region", json(region: b.region)),
      JsonMember("state", .string(b.region.isEmpty ? "unbound" : b.state)),
      JsonMember("slots", .array(b.slots.map { .unsigned(UInt64($0)) })),
      JsonMember("nodes", .strings(b.nodes)),
      JsonMember("trouble", b.trouble.isEmpty ? .null : .string(b.trouble)),
    ])
  }

  static func json(region: String) -> JsonValue { region.isEmpty ? .null : .string(region) }

  /// All bindings in one line: `acme in eu, globex in us (moving)`.
  static func summary(_ bindings: [AdminRegionBinding]) -> String {
    Shown.list(
      bindings.map { "\($0.tenant) in \($0.region)" + ($0.state == "kept" ? "" : " (\($0.state))") }
    )
  }
}
