internal import Base
internal import ChannelMessages
internal import Json
internal import Settings

/// Calls `RepairEpoch`, for a channel that `posthouse check` finds blocked by a commit.
enum ChannelRepair: Command {
  static let form = CommandForm(
    "channel repair",
    "Declare void a commit that members cannot apply. A member that has applied it must join again.",
    arguments: [CommandArgument("NAME"), CommandArgument("EPOCH"), CommandArgument("SEQUENCE")],
    options: [Call.yes], examples: ["posthouse channel repair acme/ops/alerts 7 1042"])

  static func run(_ call: Call) throws(Fault) {
    let name = call.word(0)
    guard let epoch = UInt64(call.word(1)), let sequence = UInt64(call.word(2)) else {
      throw Fault(.usage, "EPOCH and SEQUENCE must be numbers; posthouse check shows both")
    }
    try call.confirm("Declaring commit \(sequence) of channel \(name) void", name: name)
    let _: RepairEpochResponse = try call.link().call(
      ChannelService.repairEpoch,
      RepairEpochRequest(channel: name, epoch: epoch, sequence: sequence),
      timeout: try call.timeout())
    call.renderer.show(
      .record(
        [
          Field("Channel", name), Field("Void commit", "\(sequence)"),
          Field("Open epoch", "\(epoch)"),
        ],
        .object([
          JsonMember("channel", .string(name)), JsonMember("void_commit", .unsigned(sequence)),
          JsonMember("epoch", .unsigned(epoch)),
        ]), name: name))
  }
}
