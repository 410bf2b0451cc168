internal import AdminMessages
internal import Base
internal import Settings

enum TenantList: Command {
  static let form = CommandForm(
    "tenant ls",
    "List the tenants. "
      + "If a node is down, the command lists the rest, names that node, and exits with 5.",
    options: [
      CommandOption("--limit", value: "N", "Stop after N."),
      CommandOption("--after", value: "NAME", "Begin after this name."),
    ],
    examples: ["posthouse tenant ls", "posthouse tenant ls --after acme --limit 50 -o name"])

  static func run(_ call: Call) throws(Fault) {
    let link = try call.link()
    let timeout = try call.timeout()
    let limit = try call.number("--limit") ?? .max
    var after = call.parsed.value("--after") ?? ""
    var rows: [ViewRow] = []
    var more: String?
    var hasRegions = false
    var missing = MissingNodes()
    while UInt64(rows.count) < limit {
      let page: AdminListTenantsResponse = try link.call(
        AdminService.listTenants,
        AdminListTenantsRequest(
          after: after, limit: UInt32(min(1000, limit - UInt64(rows.count))), partial: true),
        timeout: timeout)
      missing.add(page.missing)
      rows += page.tenants.map(TenantView.row)
      if page.tenants.contains(where: { !$0.region.isEmpty }) { hasRegions = true }
      if page.next.isEmpty || page.next == after || page.tenants.isEmpty { break }
      after = page.next
      if UInt64(rows.count) >= limit { more = "There are more: --after \(after)" }
    }
    call.renderer.show(.list(TenantView.columns(hasRegions: hasRegions), rows, more: more))
    missing.tell(call, "tenants")
  }
}
