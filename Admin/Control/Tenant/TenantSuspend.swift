internal import AdminMessages
internal import Base
internal import Settings

enum TenantSuspend: Command {
  static let form = CommandForm(
    "tenant suspend",
    "Refuse a tenant's keys and close its streams. Its jobs wait, and no data is lost.",
    arguments: [CommandArgument("NAME")],
    examples: ["posthouse tenant suspend acme"])

  static func run(_ call: Call) throws(Fault) {
    let before: AdminTenant? = try? call.ask(
      AdminService.getTenant, AdminTenantRequest(tenant: call.word(0)))
    let tenant: AdminTenant = try call.link().call(
      AdminService.suspendTenant, AdminTenantRequest(tenant: call.word(0)),
      timeout: try call.timeout())
    call.renderer.show(
      TenantView.record(
        tenant, notes: [Note("To take it back: posthouse tenant resume \(tenant.tenant)")]))
    if before?.state == tenant.state {
      call.reportUnchanged("\(tenant.tenant) was suspended already")
    }
    call.reportSpread(of: tenant.tenant)
  }
}
