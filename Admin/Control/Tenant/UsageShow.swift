internal import AdminMessages
internal import Base
internal import Json
internal import Settings

/// Shows what tenants have used today, beside what they may.
enum UsageShow: Command {
  static let form = CommandForm(
    "usage",
    "Show today's usage (UTC) against the quotas, or calls by skill and caller. "
      + "A tenant's key with the scope usage sees all calls of the tenant. An agent's credential sees its own calls, "
      + "and the callers of the skills that it serves. TENANT may be @CLUSTER for a peer.",
    arguments: [CommandArgument("TENANT", required: false)],
    options: CallUsageShow.options,
    examples: [
      "posthouse usage", "posthouse usage acme -o json",
      "posthouse usage acme --calls --days 7 -o csv",
      "posthouse usage --calls --credential-file buyer.cred",
    ])

  static func run(_ call: Call) throws(Fault) {
    if try QueueSource.isTenant(call)
      || CallUsageShow.options.map(\.name).contains(where: call.parsed.has)
    {
      return try CallUsageShow.run(call)
    }
    var rows: [ViewRow] = []
    var missing = MissingNodes()
    if let name = call.parsed.argument(0) {
      let tenant: AdminTenant = try call.link().call(
        AdminService.getTenant, AdminTenantRequest(tenant: name), timeout: try call.timeout())
      rows.append(row(tenant))
    } else {
      rows = try allTenants(call, missing: &missing).map(row)
    }
    call.renderer.show(
      .list(
        [
          .left("TENANT"), .right("MESSAGES"), .right("OF"), .right("BYTES"), .right("OF"),
          .left("STATE"),
        ], rows))
    missing.tell(call, "tenants")
  }

  static func allTenants(_ call: Call, missing: inout MissingNodes) throws(Fault) -> [AdminTenant] {
    var tenants: [AdminTenant] = []
    var after: String = ""
    while true {
      let page: AdminListTenantsResponse = try call.link().call(
        AdminService.listTenants, AdminListTenantsRequest(after: after, limit: 1000, partial: true),
        timeout: try call.timeout())
      missing.add(page.missing)
      tenants += page.tenants
      if page.next.isEmpty || page.next == after || page.tenants.isEmpty { return tenants }
      after = page.next
    }
  }

  static func row(_ t: AdminTenant) -> ViewRow {
    let quota = t.quota ?? AdminQuota()
    let isOver =
      quota.messagesPerDay > 0 && t.messagesToday >= quota.messagesPerDay
      || quota.bytesPerDay > 0 && t.bytesToday >= quota.bytesPerDay
    let state = isOver ? "over quota" : t.state
    return ViewRow(
      cells: [
        t.tenant, "\(t.messagesToday)", part(t.messagesToday, quota.messagesPerDay),
        Shown.size(t.bytesToday), part(t.bytesToday, quota.bytesPerDay), state,
      ],
      json: .object([
        JsonMember("tenant", .string(t.tenant)),
        JsonMember("messages_today", .unsigned(t.messagesToday)),
        JsonMember("messages_per_day", .unsigned(quota.messagesPerDay)),
        JsonMember("bytes_today", .unsigned(t.bytesToday)),
        JsonMember("bytes_per_day", .unsigned(quota.bytesPerDay)),
        JsonMember("over_quota", .bool(isOver)), JsonMember("state", .string(t.state)),
      ]), name: t.tenant)
  }

  private static func part(_ used: UInt64, _ limit: UInt64) -> String {
    limit == 0 ? "no limit" : "\(Int((Double(used) / Double(limit) * 100).rounded())) %"
  }
}
