internal import AdminMessages
internal import Base
internal import Credentials
internal import Json
internal import Settings
internal import TrustMessages

enum CredentialList: Command {
  static let form: CommandForm = CommandForm(
    "credential ls",
    "List the credentials that the relay knows. Problems come first, and then the next expiry. "
      + "A certificate is expiring in the last third of its life, with at most 30 days left. After a restart or a "
      + "failover, LAST SEEN can be an hour early. Guests are listed at their own cluster.",
    arguments: [CommandArgument("TENANT", required: false)],
    options: [CommandOption("--all", "Include superseded and retired certificates.")]
      + Call.tenantAccess,
    examples: ["posthouse credential ls", "posthouse credential ls acme --all -o json"])

  private static let columns: [Column] =
    ["TENANT", "AGENT", "SERVES", "STATE", "EXPIRES", "CA EXPIRES", "LAST SEEN", "KEY"].map {
      Column(title: $0, isWide: false)
    } + ["VERIFIED", "FINGERPRINT"].map { Column(title: $0, isWide: true) }

  static func run(_ call: Call) throws(Fault) {
    if call.parsed.has("--tenant-key-file") || call.parsed.has("--url")
      || !call.parsed.arguments.isEmpty
    {
      return show(try call.policyService(of: call.parsed.argument(0)).certificates(), call)
    }
    var missing: MissingNodes = MissingNodes()
    show(try ofAllTenants(call, missing: &missing), call)
    missing.tell(call, "credentials")
  }

  /// Asks as an operator. `missing` gets the nodes whose tenants are left out.
  static func ofAllTenants(_ call: Call, missing: inout MissingNodes) throws(Fault)
    -> TrustSeenCertificates
  {
    let link: any AdminLink = try call.link()
    let timeout: Interval = try call.timeout()
    var all: TrustSeenCertificates = TrustSeenCertificates()
    func add(_ tenant: String) throws(Fault) {
      let found: TrustSeenCertificates = try link.call(
        AdminService.listCertificates, TrustPolicyQuery(tenant: tenant), timeout: timeout)
      all.certificates += found.certificates
      all.omitted &+= found.omitted
    }
    var after: String = ""
    repeat {
      let page: AdminListTenantsResponse = try link.call(
        AdminService.listTenants,
        AdminListTenantsRequest(after: after, limit: 1_000, partial: true),
        timeout: timeout)
      missing.add(page.missing)
      for tenant in page.tenants {
        do throws(Fault) {
          try add(tenant.tenant)
        } catch {
          // The list has deleted tenants too.
          guard error.code == .notFound else { throw error }
        }
      }
      after = page.next == after ? "" : page.next
    } while !after.isEmpty
    return all
  }

  private static func show(_ found: TrustSeenCertificates, _ call: Call) {
    let shown: [TrustSeenCertificate] = found.certificates.filter {
      call.parsed.has("--all") || !$0.problem.isEmpty
        || !["superseded", "retired"].contains($0.state)
    }
    let more: String? =
      found.omitted == 0 ? nil : "The node has omitted \(found.omitted) further certificates."
    call.renderer.show(.list(columns, shown.compactMap(row), more: more))
    for one in shown where !one.problem.isEmpty { call.renderer.note("Warning: \(one.problem).") }
  }

  private static func row(_ seen: TrustSeenCertificate) -> ViewRow? {
    guard let certificate = try? AgentCertificate(decoding: seen.certificate) else { return nil }
    func nanoseconds(_ unix: Int64) -> Int64 { min(max(unix, 0), 1 << 33) * 1_000_000_000 }
    let agent: String = certificate.agent.description
    let skills: [String] = certificate.skills.map(\.description)
    let times: [Int64] = [certificate.expiresUnix, seen.caExpiresUnix, seen.lastSeenUnix]
    var cells: [String] = [certificate.tenant, agent, Shown.list(skills), seen.state]
    cells += times.map { Shown.time(nanoseconds($0)) }
    cells += [seen.keyID, seen.isVerified ? "yes" : "no", certificate.fingerprint]
    let members: [JsonMember] = [
      ("tenant", .string(certificate.tenant)), ("agent", .string(agent)),
      ("skills", .strings(skills)),
      ("state", .string(seen.state)),
      ("problem", seen.problem.isEmpty ? .null : .string(seen.problem)),
      ("issued", Shown.timeJson(nanoseconds(certificate.issuedUnix))),
      ("expires", Shown.timeJson(nanoseconds(certificate.expiresUnix))),
      ("ca_expires", Shown.timeJson(nanoseconds(seen.caExpiresUnix))),
      ("last_seen", Shown.timeJson(nanoseconds(seen.lastSeenUnix))),
      ("key_id", .string(seen.keyID)),
      ("verified", .bool(seen.isVerified)), ("generation", .count(certificate.generation)),
      ("fingerprint", .string(certificate.fingerprint)),
      ("root_fingerprint", .string(certificate.rootFingerprint)),
    ]
    return ViewRow(cells: cells, json: .object(members), name: "\(certificate.tenant)/\(agent)")
  }
}
