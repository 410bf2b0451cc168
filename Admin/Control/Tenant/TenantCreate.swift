internal import AdminMessages
internal import Base
internal import Credentials
internal import Json
internal import Settings

enum TenantCreate: Command {
  static let form = CommandForm(
    "tenant create", "Create a tenant and its first API key.", arguments: [CommandArgument("NAME")],
    options: [
      CommandOption("--no-key", "Make no key."),
      CommandOption(
        "--root", value: "FILE",
        "Also create the tenant's root key in this file, as `root create` does."),
      CommandOption(
        "--keep-channels", "Give it the channels of a deleted tenant that is not erased."),
      CommandOption(
        "--region", value: "REGION", "Keep its keys and channels in this region from the start."),
      TenantRegion.slotsOption,
    ],
    examples: [
      "posthouse tenant create acme --root acme.root", "posthouse tenant create acme -o json",
    ])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    guard isOrgName(name) else {
      throw Fault(.badRequest, "\"\(name)\" is no tenant name: 1 to 63 of a-z, 0-9 and -")
    }
    let without = call.parsed.has("--no-key")
    let region = call.parsed.value("--region")
    if region == "" { throw Fault(.usage, "--region requires the name of a region") }
    let slots = try TenantRegion.slots(call, hasRegion: region != nil)
    let rootPath: String? = call.parsed.value("--root")
    let rootFile: SecretOutput? = try rootPath.map { path throws(Fault) in try emptyFile(path, call)
    }
    if let region {
      try TenantRegion.reserve(
        AdminBindTenantRequest(tenant: name, region: region, slots: slots, isNew: true), call)
    }
    let made: AdminCreateTenantResponse
    do throws(Fault) {
      made = try call.link().call(
        AdminService.createTenant,
        AdminCreateTenantRequest(
          tenant: name, withoutKey: without, keepChannels: call.parsed.has("--keep-channels")),
        timeout: try call.timeout())
    } catch {
      guard error.reason == .tenantExists else { throw error }
      throw Fault(
        .conflict,
        "there is a tenant \(name) already; for another key: \(call.again("posthouse key create \(name)"))"
      )
    }
    let tenant = made.tenant ?? AdminTenant(tenant: name)
    var members = [
      JsonMember("tenant", .string(tenant.tenant)),
      JsonMember("tenant_id", .string(tenant.tenantID)),
      JsonMember("state", .string(tenant.state)),
      JsonMember("created", Shown.timeJson(tenant.createdUnixNs)),
    ]
    var fields = [Field("Tenant", tenant.tenant), Field("Id", tenant.tenantID, wide: true)]
    if let region = region ?? (tenant.region.isEmpty ? nil : tenant.region) {
      members.append(JsonMember("region", .string(region)))
      fields.append(Field("Region", region))
    }
    var notes: [Note] = []
    if let rootPath, let rootFile {
      let root: TenantRoot = try writeRoot(of: name, to: rootFile)
      members += [
        ("root_file", .string(rootPath)), ("root_fingerprint", .string(root.fingerprint)),
      ]
      fields.append(Field("Root", rootPath))
      notes.append(Note("Keep \(rootPath) secret and back it up: no node has a copy."))
    }
    if !tenant.pool.isEmpty {
      members.append(JsonMember("pool", .string(tenant.pool)))
      notes.append(
        Note(
          "This name hashes into a slot that stays in \(tenant.pool), so the tenant's keys have replicas only there. "
            + "Choose another name if it must survive the loss of that region.", .bad))
    }
    if without {
      let next: String = call.again(
        "posthouse credential create AGENT --root \(rootPath ?? "FILE")")
      notes.append(Note("Next: \(next)"))
    } else {
      members.append(JsonMember("api_key", .string(made.apiKey)))
      members.append(JsonMember("key_id", .string(made.keyID)))
      fields.append(Field("API key", made.apiKey))
      fields.append(Field("Key id", made.keyID))
      notes.append(Note("Keep the key: it is shown this once."))
    }
    let view = View.record(fields, .object(members), name: tenant.tenant, notes: notes)
    if without { return call.renderer.show(view) }
    try call.show(view, once: OnceShown("API key", made.apiKey)) { () throws(Fault) in
      let _: AdminTenant = try call.link().call(
        AdminService.deleteTenant, AdminTenantRequest(tenant: tenant.tenant, confirm: true),
        timeout: try call.timeout())
      return "tenant \(tenant.tenant) was deleted again"
    }
  }

  private static func emptyFile(_ path: String, _ call: Call) throws(Fault) -> SecretOutput {
    try SecretInput.refuseSecrets(in: call.parsed)
    if path == "-" { throw Fault(.usage, "--root requires the name of a new file") }
    let output: SecretOutput = try SecretOutput(path)
    if output.hasContent {
      throw Fault(.conflict, "\(path) exists, and is not overwritten: omit --root to use that root")
    }
    return output
  }

  private static func writeRoot(of tenant: String, to output: SecretOutput) throws(Fault)
    -> TenantRoot
  {
    do throws(Fault) {
      let root: TenantRoot = try checked { () throws(CredentialError) in
        try TenantRoot(tenant: tenant)
      }
      try output.write(root.text)
      return root
    } catch {
      throw Fault(
        error.code,
        "\(error); the tenant exists, so continue with `posthouse root create \(tenant)`")
    }
  }
}
