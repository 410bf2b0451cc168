internal import AdminMessages
internal import Base
internal import Settings

enum TenantShow: Command {
  static let form = CommandForm(
    "tenant show", "Show a tenant's state, quota and usage today.",
    arguments: [CommandArgument("NAME")],
    examples: ["posthouse tenant show acme"])

  static func run(_ call: Call) throws(Fault) {
    let tenant: AdminTenant = try call.link().call(
      AdminService.getTenant, AdminTenantRequest(tenant: call.word(0)), timeout: try call.timeout())
    call.renderer.show(TenantView.record(tenant))
  }
}
