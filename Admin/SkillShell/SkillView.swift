internal import AgentKit
internal import Control
internal import Json

/// Records of the catalogue as views. Others write their texts, so all of them go through the renderer's escaping.
enum SkillView {
  private static let columns: [Column] = [
    .left("NAME"), .right("WORKERS"), .left("VERIFIED"), .wide("KIND"), .wide("VERSION"),
    .wide("REGIONS"), .wide("TAGS"), .left("DESCRIPTION"),
  ]

  static func list(_ skills: some Sequence<FoundSkill>, isWide: Bool) throws -> View {
    let rows = try skills.map { skill in
      var summary = skill.description.split(whereSeparator: \.isWhitespace).joined(separator: " ")
      if !isWide, summary.count > ShellLimits.summaryCharacters {
        summary = summary.prefix(ShellLimits.summaryCharacters - 3) + "..."
      }
      return ViewRow(
        cells: [
          skill.name, "\(skill.workers)", skill.isVerified ? "yes" : "no", skill.kind.rawValue,
          Shown.orDash(skill.version), regions(skill), Shown.pairs(skill.tags),
          Shown.orDash(summary),
        ], json: try JsonValue(document: Array(skill.json.utf8)), name: skill.name)
    }
    return .list(columns, rows, more: rows.isEmpty ? "No skill that you may call matches." : nil)
  }

  static func record(_ skill: FoundSkill) throws -> View {
    let json = try JsonValue(document: Array(skill.json.utf8))
    let fields = [
      Field("Name", skill.name), Field("Verified", skill.isVerified ? "yes" : "no"),
      Field("Fingerprint", Shown.orDash(skill.fingerprint)), Field("Workers", "\(skill.workers)"),
      Field("Regions", regions(skill)), Field("Callers", Shown.list(skill.callers)),
      Field("Version", Shown.orDash(skill.version)), Field("Tags", Shown.pairs(skill.tags)),
    ]
    var notes = section("Description", skill.description)
    notes += skill.examples.flatMap { section("Example", $0) }
    for (title, member) in [("Input schema", "input_schema"), ("Output schema", "output_schema")] {
      if let schema = json[member], schema != .null { notes += section(title, schema.pretty) }
    }
    return .record(fields, json, name: skill.name, notes: notes)
  }

  /// The text is indented, so that none of its lines can pass for a field.
  private static func section(_ title: String, _ text: String) -> [Note] {
    if text.isEmpty { return [] }
    let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
    return [Note(title + ":")] + lines.map { Note("  " + $0.replacing("\t", with: "    ")) }
  }

  private static func regions(_ skill: FoundSkill) -> String {
    Shown.pairs(skill.regions.filter { !$0.key.isEmpty }.mapValues { "\($0)" })
  }
}
