internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum KeySkills: Command {
  static let form = CommandForm(
    "key skills",
    "Show or replace the skills that an API key may serve and export. A credential sets them itself. "
      + "A change applies to new tokens, so restart a worker that needs an added skill at once. Open streams, existing "
      + "exports and keys that this key has created are not affected. To stop a key that is misused, revoke it.",
    arguments: [CommandArgument("KEY_ID")],
    options: [
      CommandOption(
        "--serve", value: "SKILL", "A skill of the new list, or a prefix and *.", repeats: true),
      CommandOption("--none", "Let the key serve nothing."),
    ],
    examples: ["posthouse key skills rtslc2zcwwejjkugyqq6q5m56m --serve translate --serve detect"])

  static func run(_ call: Call) throws(Fault) {
    let changes = ["--serve", "--none"].filter(call.parsed.has)
    guard changes.count < 2 else { throw Fault(.usage, "--serve and --none exclude each other") }
    let id = call.word(0)
    let found: AdminKeySkills = try call.link().call(
      changes.isEmpty ? AdminService.getKeySkills : AdminService.setKeySkills,
      AdminKeySkillsRequest(keyID: id, skills: call.parsed.values("--serve")),
      timeout: try call.timeout())
    let list = found.skills.isEmpty ? "none" : Shown.list(found.skills)
    let fields = [Field("Key id", id), Field("Skills", found.recorded ? list : "not recorded")]
    let members = [
      JsonMember("key_id", .string(id)),
      JsonMember("skills", found.recorded ? .strings(found.skills) : .null),
    ]
    call.renderer.show(.record(fields, .object(members), name: id))
  }

  /// Returns the command that gives a key exactly these skills.
  static func line(key id: String, skills: [String]) -> String {
    let options = skills.isEmpty ? ["--none"] : skills.map { "--serve '\($0)'" }
    return "posthouse key skills \(id) " + options.joined(separator: " ")
  }
}
