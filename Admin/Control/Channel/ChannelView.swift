internal import AdminMessages
internal import Checks
internal import Json
internal import Settings

/// How a channel looks in every command.
enum ChannelView {
  static let here = CommandOption("--here", "What the asked node has on its disk, whoever owns it.")

  static let columns: [Column] = [
    .left("CHANNEL"), .right("FIRST"), .right("LAST"), .right("SIZE"), .right("EPOCH"),
    .right("SUBSCRIBERS"), .left("STATE"), .wide("GENERATION", right: true),
    .wide("SLOT", right: true),
    .wide("FAMILY"), .wide("GRANTS"), .wide("ID"), .wide("NODE"),
  ]

  static func row(_ c: AdminChannel) -> ViewRow {
    ViewRow(
      cells: [
        Readable.name(stored: c.name), "\(c.firstSequence)", "\(c.lastSequence)",
        Shown.size(c.bytes), "\(c.mlsEpoch)",
        "\(c.subscribers)", Shown.orDash(c.state), "\(c.generation)", "\(c.slot)",
        Shown.orDash(c.family),
        Shown.list(c.grants), c.channelID, Shown.orDash(c.node),
      ], json: json(c), name: c.name)
  }

  static func fields(_ c: AdminChannel) -> [Field] {
    let hasMessages = c.lastSequence >= c.firstSequence && c.lastSequence > 0
    let losses = c.losses.map {
      Field("Lost", "\($0.firstSequence) to \($0.lastSequence), with a disk")
    }
    return [
      Field("Channel", Readable.name(stored: c.name)), Field("State", Shown.orDash(c.state)),
      Field(
        "Stored",
        hasMessages ? "\(c.firstSequence) to \(c.lastSequence), \(Shown.size(c.bytes))" : "nothing"
      ),
    ] + losses + [
      Field("MLS", "generation \(c.generation), epoch \(c.mlsEpoch)"),
      Field("Subscribers", "\(c.subscribers)"), Field("Granted to", Shown.list(c.grants)),
      Field("Family", Shown.orDash(c.family), wide: true), Field("Slot", "\(c.slot)", wide: true),
      Field("Id", c.channelID, wide: true), Field("Node", Shown.orDash(c.node), wide: true),
    ]
  }

  static func json(_ c: AdminChannel) -> JsonValue {
    .object([
      JsonMember("channel", .string(c.name)), JsonMember("channel_id", .string(c.channelID)),
      JsonMember("family", .string(c.family)), JsonMember("slot", .unsigned(UInt64(c.slot))),
      JsonMember("state", .string(c.state)),
      JsonMember("first_sequence", .unsigned(c.firstSequence)),
      JsonMember("last_sequence", .unsigned(c.lastSequence)),
      JsonMember("bytes", .unsigned(c.bytes)),
      JsonMember("generation", .unsigned(UInt64(c.generation))),
      JsonMember("mls_epoch", .unsigned(c.mlsEpoch)),
      JsonMember("subscribers", .unsigned(c.subscribers)), JsonMember("grants", .strings(c.grants)),
      JsonMember(
        "losses",
        .array(
          c.losses.map {
            .object([
              JsonMember("first_sequence", .unsigned($0.firstSequence)),
              JsonMember("last_sequence", .unsigned($0.lastSequence)),
            ])
          })),
      JsonMember("node", c.node.isEmpty ? .null : .string(c.node)),
    ])
  }
}
