internal import AdminMessages
internal import Base
internal import Rights
internal import Settings
internal import Trust
internal import TrustMessages

enum SkillExport: Command {
  static let form = CommandForm(
    "federation export",
    "Let a peer's agents find and call a skill. With a policy, use `policy admit`. "
      + "An operator's export is permanent. One that a tenant makes with a bound or expiring key is withdrawn with that key, "
      + "so repeat it with the new key before you revoke the old one. Dropping a tenant from --caller cancels its stored jobs.",
    arguments: [CommandArgument("QUEUE"), CommandArgument("PEER")],
    options: [
      CommandOption(
        "--caller", value: "NAME",
        "Only this tenant of the peer; may be given again. Default: all.", repeats: true),
      CommandOption(
        "--description", value: "TEXT",
        "An unsigned description. Default: the skill's own, which verified results always show."),
      CommandOption(
        "--tag", value: "NAME=VALUE", "An unsigned tag to find it by; may be given again.",
        repeats: true),
    ],
    examples: ["posthouse federation export acme/translate relay.globex.example --caller globex"])

  static func run(_ call: Call) throws(Fault) {
    let export = TrustExport(
      skill: call.word(0), peer: call.word(1), callers: call.parsed.values("--caller"),
      description: call.parsed.value("--description") ?? "", tags: try call.pairs("--tag"))
    call.list(try call.ask(AdminService.exportSkill, export))
    // A list of callers may withdraw the skill from others.
    if !export.callers.isEmpty { call.reportSpread(of: "@" + export.peer) }
  }
}

enum SkillUnexport: Command {
  static let form = CommandForm(
    "federation unexport",
    "Withdraw a skill from a peer. Its callers' streams close, and their stored jobs are cancelled.",
    arguments: [CommandArgument("QUEUE"), CommandArgument("PEER")],
    examples: ["posthouse federation unexport acme/translate relay.globex.example"])

  static func run(_ call: Call) throws(Fault) {
    call.list(
      try call.ask(AdminService.unexportSkill, TrustExport(skill: call.word(0), peer: call.word(1)))
    )
    let tenant: String = TrustExport(skill: call.word(0)).tenant
    let left: TrustExports? = try? call.ask(AdminService.listExports, TrustFilter(name: tenant))
    for rule in left?.exports ?? [] where rule.isByPolicy && rule.peer == call.word(1) {
      guard (try? NamePattern(rule.skill))?.matches(call.word(0)) == true else { continue }
      call.remark(
        "The policy of \(tenant) still exports \(rule.skill) to \(rule.callers.joined(separator: ",")) of \(rule.peer): "
          + "`posthouse policy deny` removes such a rule.")
    }
    call.reportSpread(of: "@" + call.word(1))
  }
}

enum SkillExportList: Command {
  static let form = CommandForm(
    "federation exports", "List the skills that are exported to peers.",
    arguments: [CommandArgument("TENANT", required: false)],
    examples: ["posthouse federation exports acme"])

  static func run(_ call: Call) throws(Fault) {
    call.list(try call.ask(AdminService.listExports, TrustFilter(name: call.word(0))))
  }
}

extension Call {
  fileprivate func list(_ found: TrustExports) {
    let rows = found.exports.map {
      let callers = $0.callers.isEmpty ? "all" : $0.callers.joined(separator: ",")
      return ViewRow(
        cells: [
          $0.skill, $0.peer, $0.isByPolicy ? "\(callers) (policy)" : callers, Shown.pairs($0.tags),
          Shown.orDash($0.description),
          Shown.orDash($0.keyID),
        ],
        json: $0.json, name: $0.skill)
    }
    renderer.show(
      .list(
        [
          .left("SKILL"), .left("PEER"), .left("CALLERS"), .wide("TAGS"), .wide("DESCRIPTION"),
          .wide("EXPIRES WITH KEY"),
        ], rows
      ))
  }
}
