internal import AdminMessages
internal import Base
internal import Settings

enum TenantQuota: Command {
  static let form = CommandForm(
    "tenant quota",
    "Show or set a tenant's quota. It limits what the tenant may publish, store and call.",
    arguments: [CommandArgument("NAME")],
    options: [
      CommandOption("--messages", value: "N", "Messages a day (UTC); 0: no limit."),
      CommandOption("--bytes", value: "SIZE", "Bytes a day; 0: no limit."),
      CommandOption("--tokens", value: "N", "Tokens (JWTs) a day; 0: no limit."),
      CommandOption("--stored", value: "SIZE", "Bytes in all its channels; 0: no limit."),
      CommandOption(
        "--calls", value: "N", "API requests (not skill calls) a second; 0: no limit."),
      CommandOption(
        "--skills", value: "N", "Skills that have a queue; 0: as the setting quota.skills says."),
    ],
    examples: [
      "posthouse tenant quota acme --messages 1000000 --bytes 10GiB",
      "posthouse tenant quota acme --stored 100GiB --calls 200",
      "posthouse tenant quota acme --skills 5000",
    ])

  static func run(_ call: Call) throws(Fault) {
    let messages = try call.number("--messages")
    let bytes = try call.size("--bytes")
    let tokens = try call.number("--tokens")
    let stored = try call.size("--stored")
    let calls = try call.number("--calls")
    let skills: UInt64? = try call.number("--skills")
    let link = try call.link()
    let timeout = try call.timeout()
    if stored != nil || calls != nil || skills != nil {
      let limits: AdminTenantLimits = try link.call(
        AdminService.setLimits,
        AdminSetLimitsRequest(
          tenant: call.word(0), storedBytes: stored, callsPerSecond: calls, skills: skills),
        timeout: timeout)
      if skills != nil, limits.skills == nil {
        throw Fault(.unimplemented, "the node has ignored --skills: upgrade it to 0.4.0 or later")
      }
    }
    var tenant: AdminTenant = try link.call(
      AdminService.getTenant, AdminTenantRequest(tenant: call.word(0)), timeout: timeout)
    if messages != nil || bytes != nil || tokens != nil {
      var quota = tenant.quota ?? AdminQuota()
      if let messages { quota.messagesPerDay = messages }
      if let bytes { quota.bytesPerDay = bytes }
      if let tokens { quota.tokensPerDay = tokens }
      // This answer has the limits as the asked node knows them, which may be a second old.
      let limits = tenant.limits
      tenant = try link.call(
        AdminService.setQuota, AdminSetQuotaRequest(tenant: tenant.tenant, quota: quota),
        timeout: timeout)
      tenant.limits = limits
    }
    call.renderer.show(TenantView.record(tenant))
  }
}
