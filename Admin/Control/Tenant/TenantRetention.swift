internal import AdminMessages
internal import Base
internal import Json
internal import Settings

enum TenantRetention: Command {
  static let form = CommandForm(
    "tenant retention",
    "Show or set the retention of messages. Messages of the tenant's channels beyond these limits are deleted. "
      + "Nodes apply the rules every 10 seconds, but not to calls. Up to 256 channels of a tenant can have their own "
      + "rule.",
    arguments: [CommandArgument("NAME")],
    options: [
      CommandOption("--age", value: "DURATION", "Drop older messages; 0: not set."),
      CommandOption("--bytes", value: "SIZE", "Bytes stored per channel; 0: not set."),
      CommandOption("--messages", value: "N", "Messages stored per channel; 0: not set."),
      CommandOption(
        "--channel", value: "CHANNEL", "For this channel alone, in place of the tenant's."),
      CommandOption("--resume", "Apply the rules again after a restore has paused them."),
    ],
    examples: [
      "posthouse tenant retention acme --age 30d",
      "posthouse tenant retention acme --channel acme/ops/audit --age 365d",
    ])

  static func run(_ call: Call) throws(Fault) {
    let channel = call.parsed.value("--channel")
    let request = AdminSetLimitsRequest(
      tenant: call.word(0), channel: channel ?? "", retentionAgeSeconds: try age(call),
      retentionBytes: try call.size("--bytes"), retentionMessages: try call.number("--messages"),
      resumeRetention: call.parsed.has("--resume"))
    let isChange = ["--age", "--bytes", "--messages"].contains { call.parsed.value($0) != nil }
    // An empty name would set the retention of all channels.
    if channel == "" { throw Fault(.usage, "--channel requires the name of a channel") }
    if channel != nil, !isChange {
      throw Fault(.usage, "--channel requires --age, --bytes or --messages")
    }
    let limits: AdminTenantLimits
    if isChange || request.resumeRetention {
      limits = try call.link().call(AdminService.setLimits, request, timeout: try call.timeout())
    } else {
      let tenant: AdminTenant = try call.link().call(
        AdminService.getTenant, AdminTenantRequest(tenant: request.tenant),
        timeout: try call.timeout())
      limits = tenant.limits ?? AdminTenantLimits()
    }
    call.renderer.show(
      .list(
        [.left("CHANNEL"), .right("AGE"), .right("BYTES"), .right("MESSAGES")],
        limits.retention.map(row)))
    if limits.retentionPaused {
      _ = call.renderer.tell("a restore has paused these rules; --resume applies them again")
    }
  }

  private static func age(_ call: Call) throws(Fault) -> UInt64? {
    if let text = call.parsed.value("--age"), SettingText.duration(text)?.nanoseconds == 0 {
      return 0
    }
    return try call.seconds("--age").map { UInt64($0) }
  }

  private static func row(_ rule: AdminRetentionRule) -> ViewRow {
    let name = rule.channel.isEmpty ? "*" : rule.channel
    let age = Interval.seconds(Int64(UInt32(clamping: rule.ageSeconds)))
    return ViewRow(
      cells: [
        name, rule.ageSeconds == 0 ? "-" : SettingText.text(age),
        rule.bytes == 0 ? "-" : Shown.size(rule.bytes),
        rule.messages == 0 ? "-" : "\(rule.messages)",
      ],
      json: .object([
        JsonMember("channel", .string(name)), JsonMember("age_seconds", .unsigned(rule.ageSeconds)),
        JsonMember("bytes", .unsigned(rule.bytes)),
        JsonMember("messages", .unsigned(rule.messages)),
      ]), name: name)
  }
}
