internal import AdminMessages
internal import Base
internal import Checks
internal import Json
internal import Settings

/// Reads everything that is stored and checks it. Ends with 1 when anything is wrong.
enum ChannelVerify: Command {
  static let form = CommandForm(
    "channel verify",
    "Check stored messages for damage. Without NAME, check all channels on every node.",
    arguments: [CommandArgument("NAME", required: false)], options: [ChannelView.here],
    examples: ["posthouse channel verify acme/ops/alerts", "posthouse channel verify --here"])

  static func run(_ call: Call) throws(Fault) {
    var findings: [AdminVerifyFinding] = []
    var last = AdminVerifyProgress()
    var isDone = false
    var missing = MissingNodes()
    try call.link().stream(
      AdminService.verifyChannels,
      AdminVerifyChannelsRequest(
        name: ChannelFinder.storedName(call.word(0)), here: call.parsed.has("--here")),
      of: AdminVerifyProgress.self
    ) { progress throws(Fault) in
      findings += progress.findings
      last = progress
      isDone = isDone || progress.done
      missing.add(progress.missing)
      call.renderer.progress(
        "\(progress.channels) channels, \(progress.messages) messages checked, "
          + "\(findings.count) findings")
      return true
    }
    call.renderer.clearProgress()
    guard isDone || !missing.nodes.isEmpty else {
      throw Fault(.unavailable, "the node closed the stream before the check was complete")
    }
    show(call, last, findings, missing)
    missing.tell(call, "archive")
    if !findings.isEmpty { call.outcome = .failed }
  }

  private static func show(
    _ call: Call, _ last: AdminVerifyProgress, _ findings: [AdminVerifyFinding],
    _ missing: MissingNodes
  ) {
    let rows = findings.map { finding in
      JsonValue.object([
        JsonMember("channel", .string(finding.channel)),
        JsonMember("sequence", .unsigned(finding.sequence)),
        JsonMember("file", .string(finding.file)),
        JsonMember("problem", .string(finding.problem)),
        JsonMember("node", finding.node.isEmpty ? .null : .string(finding.node)),
      ])
    }
    let json = JsonValue.object([
      JsonMember("ok", .bool(findings.isEmpty && missing.nodes.isEmpty)),
      JsonMember("channels", .unsigned(last.channels)),
      JsonMember("records", .unsigned(last.records)),
      JsonMember("messages", .unsigned(last.messages)),
      JsonMember("findings", .array(rows)),
    ])
    var notes = findings.map { finding in
      let file = Shown.orDash(finding.file)
      let channel = Shown.orDash(Readable.name(stored: finding.channel))
      return Note(
        "\(finding.node.isEmpty ? file : "\(finding.node): \(file)"): channel "
          + "\(channel), sequence \(finding.sequence): \(finding.problem)",
        .bad)
    }
    if !findings.isEmpty {
      notes.append(
        Note(
          "Damaged: \(findings.count) findings. Next: restore from a backup (posthouse backup restore), "
            + "unless posthouse check says that the files were repaired from replicas.",
          .bad))
    } else if missing.nodes.isEmpty {
      notes.append(Note("Intact: every stored message is as it was written.", .good))
    } else {
      notes.append(Note("Intact as far as it was read: not on \(missing.names).", .bad))
    }
    call.renderer.show(
      .record(
        [
          Field("Channels", "\(last.channels)"), Field("Records", "\(last.records)"),
          Field("Messages", "\(last.messages)"), Field("Findings", "\(findings.count)"),
        ], json, name: findings.isEmpty ? missing.nodes.isEmpty ? "ok" : "incomplete" : "damaged",
        notes: notes))
  }
}
