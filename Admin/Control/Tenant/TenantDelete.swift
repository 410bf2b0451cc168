internal import AdminMessages
internal import Base
internal import Report
internal import Settings

enum TenantDelete: Command {
  static let form = CommandForm(
    "tenant delete",
    "Delete a tenant and its data. Its keys, channels and usage are deleted, and its streams close. "
      + "The command stops waiting if no channel is erased for --timeout, and the erasure goes on. The tenant's name "
      + "and region, each channel's last sequence number, the audit log and backups remain.",
    arguments: [CommandArgument("NAME")], options: [Call.yes],
    examples: ["posthouse tenant delete acme"])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    try call.confirm("Deleting tenant \(name) with all its messages", name: name)
    let before: AdminTenant? = try? Self.find(name, call)
    var tenant: AdminTenant = try call.link().call(
      AdminService.deleteTenant, AdminTenantRequest(tenant: name, confirm: true),
      timeout: try call.timeout())
    var deadline = Timestamp.monotonic() + (try call.timeout())
    while tenant.erasure == "pending", Timestamp.monotonic() < deadline {
      call.renderer.progress("erasing \(name): \(tenant.erasedChannels) channels")
      TopShow.wait(.milliseconds(250))
      guard let latest = try find(name, call) else { continue }
      // A later tenant has the name already.
      guard latest.state == tenant.state else {
        tenant.erasure = "done"
        break
      }
      if latest.erasedChannels != tenant.erasedChannels {
        deadline = Timestamp.monotonic() + (try call.timeout())
      }
      tenant = latest
    }
    call.renderer.show(TenantView.record(tenant))
    if before?.state == tenant.state { call.reportUnchanged("tenant \(name) was deleted already") }
    call.reportSpread(of: name)
    if tenant.erasure == "pending" {
      _ = call.renderer.tell(
        "tenant \(name) is deleted, but the erasure of its channels is stalled. The node keeps trying; "
          + "\(call.again("posthouse check")) names the cause")
    } else if tenant.erasure != "done" {
      _ = call.renderer.tell(
        "tenant \(name) is deleted, but channels may remain: its node runs an older version, or they have "
          + "messages from after the deletion. Repeat the command to erase them")
    }
  }

  /// Only the list shows a deleted tenant. nil: its node does not answer.
  private static func find(_ name: String, _ call: Call) throws(Fault) -> AdminTenant? {
    // The text before the name and behind all earlier names.
    let before = name.utf8.dropLast() + [(name.utf8.last ?? 1) - 1, UInt8(ascii: "~")]
    let request = AdminListTenantsRequest(
      after: String(decoding: before, as: UTF8.self), limit: 1, partial: true)
    let page: AdminListTenantsResponse = try call.link().call(
      AdminService.listTenants, request, timeout: try call.timeout())
    return page.tenants.first { $0.tenant == name }
  }
}
