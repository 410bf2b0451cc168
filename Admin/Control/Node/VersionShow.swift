internal import Base
internal import Json
internal import Report
internal import Settings

enum VersionShow: Command {
  static let form = CommandForm(
    "version", "Show the versions of this program and of the data format.",
    examples: ["posthouse version", "posthouse version -o name"])

  static func run(_ call: Call) throws(Fault) {
    let facts = BuildFacts.current
    call.renderer.show(
      .record(
        [
          Field("posthouse", PosthouseVersion.full), Field("Swift", facts.swift),
          Field("Data format", "\(facts.format)"),
        ],
        .object([
          JsonMember("version", .string(facts.version)), JsonMember("swift", .string(facts.swift)),
          JsonMember("format_version", .integer(Int64(facts.format))),
          JsonMember("commit", .string(PosthouseVersion.commit)),
        ]), name: facts.version))
  }
}
